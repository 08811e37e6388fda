# The programs; the scripts beside them need no build.
foreach(tool IN ITEMS
    check lib partita partita-opt partita-translate partita-lsp-server
    channels-bench kernels-bench partita-measure)
  partita_add_room(${tool})
endforeach()

include(PartitaInstall)
