# What simulation says about a step, a plan or many machines, as reports.
partita_add_library(PartitaSweep
  DeviceReport.cpp
  DeviceUse.cpp
  Explainer.cpp
  KernelPrices.cpp
  LayerCost.cpp
  LayerReport.cpp
  OtherMachines.cpp
  PipelineReport.cpp
  PipelineUse.cpp
  PlanDiff.cpp
  PlanFile.cpp
  PlanLayers.cpp
  PlanReport.cpp
  PlanTraffic.cpp
  SplitEstimates.cpp
  StageReport.cpp
  StepReport.cpp
  StepSimulator.cpp
  Sweep.cpp
  SweepKeys.cpp
  SweepReport.cpp
  WaitingAdvice.cpp
  LINK PartitaFrontend PartitaReport PartitaSimulator)
