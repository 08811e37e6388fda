# The checker of certificates: plain C++ that knows nothing of the compiler.
add_library(PartitaCheck STATIC
  Certificate.cpp
  Check.cpp
  CallValues.cpp
  CheckCalls.cpp
  CheckEntries.cpp
  CheckFunction.cpp
  CheckGossip.cpp
  CheckMicroBatches.cpp
  CheckNorm.cpp
  CheckOrder.cpp
  CheckOuterStep.cpp
  CheckRanks.cpp
  CheckShards.cpp
  CheckSharedGradients.cpp
  CheckSources.cpp
  CheckStages.cpp
  CheckStaging.cpp
  CheckStreams.cpp
  CheckTransfers.cpp
  CheckValues.cpp
  CheckWeights.cpp
  CopyValues.cpp
  DirectionValues.cpp
  ExpertValues.cpp
  GridReader.cpp
  Json.cpp
  LaunchValues.cpp
  LinkActions.cpp
  MixValues.cpp
  OuterStepReader.cpp
  Reader.cpp
  Run.cpp
  ScheduleReader.cpp
  ShardValues.cpp
  StagingReader.cpp
  Unroll.cpp
  UpdateValues.cpp
  WrittenValues.cpp)
target_include_directories(PartitaCheck PUBLIC "${PROJECT_SOURCE_DIR}")
target_include_directories(PartitaCheck SYSTEM PRIVATE
  "${PARTITA_NLOHMANN_JSON_DIR}")
add_executable(partita-check Main.cpp)
target_link_libraries(partita-check PRIVATE PartitaCheck)
set_target_properties(partita-check PROPERTIES
  RUNTIME_OUTPUT_DIRECTORY "${PROJECT_BINARY_DIR}/bin")
