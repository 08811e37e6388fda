#===- CMakeLists.txt - kernels for gpus, by cuDNN, cuBLASLt and our own --===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
#===----------------------------------------------------------------------===#

if(NOT PARTITA_CUDA_FOUND)
  return()
endif()

partita_add_runtime_library(PartitaKernelsCuda
  Alignment.cu
  Attention.cu
  AttentionBlocks.cu
  AttentionMatmuls.cu
  AttentionRows.cu
  AvgPool.cu
  AxisMap.cpp
  BlockSparseMatmul.cu
  BoxCopy.cpp
  BoxKernels.cu
  CausalConv.cu
  ConvDirect.cu
  ConvTiles.cpp
  Convolution.cpp
  Copies.cpp
  CudnnAttention.cpp
  CudnnConv.cpp
  CudnnGraph.cpp
  CudnnInPlace.cu
  CudnnParts.cpp
  CudnnPass.cu
  CudnnRagged.cu
  CudnnTiled.cu
  CumSum.cu
  Dequantize.cu
  Dft.cu
  DropoutMask.cu
  Gather.cu
  GroupNorm.cu
  GroupedCublas.cu
  GroupedCudnn.cpp
  KernelState.cpp
  LayerNorm.cu
  LinearAttention.cu
  LinearCrossEntropy.cu
  LossHeadPlan.cpp
  Lrn.cu
  LtProduct.cpp
  Matmul.cpp
  MaxPool.cu
  Movement.cu
  Normalize.cu
  NoteViolation.cu
  Recurrent.cu
  Reduce.cu
  Reduction.cpp
  Relayout.cpp
  Remap.cu
  Rotary.cu
  RoutedMatmul.cpp
  RoutedRows.cu
  Softmax.cu
  SortChoices.cu
  TopK.cu
  Window.cpp
  LINK PartitaDeviceCuda PartitaKernelSizes)
target_include_directories(PartitaKernelsCuda SYSTEM PRIVATE
  "${PARTITA_CUDNN_INCLUDE_DIR}")
target_link_libraries(PartitaKernelsCuda PRIVATE
  "${PARTITA_CUDNN_LIBRARY}" CUDA::cublas CUDA::cublasLt ${CMAKE_DL_LIBS})
# Only programs with a Fourier transform load cuFFT, and ship it to other hosts.
target_link_libraries(PartitaKernelsCuda PRIVATE
  "-Wl,--push-state,--as-needed,${CUDA_cufft_LIBRARY},--pop-state")
if(PARTITA_CUDNN_FRONTEND_FOUND)
  set_source_files_properties(CudnnAttention.cpp PROPERTIES
    COMPILE_DEFINITIONS PARTITA_HAVE_CUDNN_FRONTEND
    # It only describes graphs, and optimizing it takes minutes.
    COMPILE_OPTIONS "-isystem;${PARTITA_CUDNN_FRONTEND_INCLUDE_DIR};-O0")
  # The file, because CUDA::nvrtc adds the driver, without which a program
  # could not even start and say that there is no GPU.
  target_link_libraries(PartitaKernelsCuda PRIVATE "${CUDA_nvrtc_LIBRARY}")
  # NVRTC opens its builtins by name, and does not search the program's run path.
  # It finds them if they are loaded already, although no symbol of them is used.
  target_link_libraries(PartitaKernelsCuda PRIVATE
    "-Wl,--push-state,--no-as-needed,${PARTITA_NVRTC_BUILTINS},--pop-state")
endif()
# Kernels whose registers do not suffice, or that index arrays at run time, use
# local memory, which lies in slow global memory.
target_compile_options(PartitaKernelsCuda PRIVATE
  "$<$<COMPILE_LANGUAGE:CUDA>:-Xptxas=-warn-spills,-warn-lmem-usage>")
