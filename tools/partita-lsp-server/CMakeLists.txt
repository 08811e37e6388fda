partita_add_tool(partita-lsp-server partita-lsp-server.cpp
  LINK PartitaPhases MLIRLspServerLib)
