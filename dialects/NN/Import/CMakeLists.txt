# The schema's messages; the code is protoc's, so our warnings are off.
find_package(Protobuf REQUIRED)
protobuf_generate_cpp(onnxSources onnxHeaders onnx.proto)
add_library(PartitaOnnxProto STATIC ${onnxSources} ${onnxHeaders})
target_include_directories(PartitaOnnxProto SYSTEM PUBLIC
  "${CMAKE_CURRENT_BINARY_DIR}" ${Protobuf_INCLUDE_DIRS})
target_link_libraries(PartitaOnnxProto PUBLIC protobuf::libprotobuf-lite)
target_compile_options(PartitaOnnxProto PRIVATE -w)

partita_add_library(PartitaNNImport
  Constant.cpp
  DataInputs.cpp
  Evaluate.cpp
  Fold.cpp
  Graph.cpp
  ImportOnnx.cpp
  Importer.cpp
  InputLimits.cpp
  Interface.cpp
  LossFile.cpp
  MapSamples.cpp
  MixedSamples.cpp
  NeededOutputs.cpp
  Remedies.cpp
  SummedLoss.cpp
  Files/AbsentTensors.cpp
  Files/ClassMetadata.cpp
  Files/ExternalData.cpp
  Files/FourBitTensors.cpp
  Files/HubSource.cpp
  Files/StoredTensors.cpp
  Files/TensorData.cpp
  Files/WireFormat.cpp
  Operators/Alignment.cpp
  Operators/Attention.cpp
  Operators/ClassicalMl.cpp
  Operators/Constants.cpp
  Operators/ContribAttention.cpp
  Operators/ContribLayers.cpp
  Operators/ControlFlow.cpp
  Operators/Cumulative.cpp
  Operators/Einsum.cpp
  Operators/Expr.cpp
  Operators/Fourier.cpp
  Operators/Functions.cpp
  Operators/GridSample.cpp
  Operators/IndexMap.cpp
  Operators/Indexing.cpp
  Operators/Layers.cpp
  Operators/LinearAttention.cpp
  Operators/Losses.cpp
  Operators/Movement.cpp
  Operators/NodeContext.cpp
  Operators/Normalization.cpp
  Operators/OperatorTable.cpp
  Operators/Padding.cpp
  Operators/Pointwise.cpp
  Operators/Random.cpp
  Operators/Ranking.cpp
  Operators/Recurrent.cpp
  Operators/Reductions.cpp
  Operators/Resize.cpp
  Operators/Selections.cpp
  Operators/Sequences.cpp
  Operators/Slicing.cpp
  Operators/StandardNode.cpp
  Operators/StridedView.cpp
  Operators/Subgraphs.cpp
  Operators/Support.cpp
  Operators/Unpooling.cpp
  Operators/UserStep.cpp
  Operators/Windows.cpp
  Restoration/ApplyRestoration.cpp
  Restoration/ConverterLosses.cpp
  Restoration/Dequantize.cpp
  Restoration/DequantizeBlocks.cpp
  Restoration/GateBlocks.cpp
  Restoration/GraphEditor.cpp
  Restoration/ModulePaths.cpp
  Restoration/QuantizedTensor.cpp
  Restoration/Restoration.cpp
  Restoration/RestoreParameters.cpp
  Restoration/RestoreSharing.cpp
  Restoration/RestoreTorchScript.cpp
  Restoration/RestoreTrainingMode.cpp
  Restoration/TorchMetadata.cpp
  Restoration/Unfold.cpp
  Roles/FixedTables.cpp
  Roles/InitialValues.cpp
  Roles/ModuleState.cpp
  Roles/NewHead.cpp
  Roles/TableValues.cpp
  Roles/TensorRoles.cpp
  Roles/TensorUses.cpp
  LINK PartitaNN PartitaOnnxProto PartitaRuntimeIO
  DEPENDS PartitaNNIncGen)
