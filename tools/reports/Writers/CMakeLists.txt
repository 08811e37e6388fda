# The writers of reports, which know nothing of the compiler.
partita_add_library(PartitaReport
  Assets.cpp
  Curves.cpp
  GraphLayout.cpp
  GraphPicture.cpp
  Html.cpp
  Markup.cpp
  Pictures.cpp
  Printer.cpp
  Scale.cpp
  SchedulePicture.cpp
  TimelinePicture.cpp
  TrainingReport.cpp
  Wrapping.cpp
  LINK PartitaRuntimeIO PartitaRuntimeText)

# Graphviz lays out graphs. Its dot is a plugin, which is linked like a library.
find_path(PARTITA_GRAPHVIZ_DIR graphviz/gvc.h REQUIRED)
foreach(library IN ITEMS gvplugin_dot_layout gvc cgraph)
  find_library(PARTITA_GRAPHVIZ_${library} ${library} PATH_SUFFIXES graphviz
    REQUIRED)
  target_link_libraries(PartitaReport PRIVATE "${PARTITA_GRAPHVIZ_${library}}")
endforeach()
set_source_files_properties(GraphLayout.cpp PROPERTIES
  SKIP_UNITY_BUILD_INCLUSION ON SKIP_PRECOMPILE_HEADERS ON)
target_include_directories(PartitaReport SYSTEM PRIVATE
  "${PARTITA_GRAPHVIZ_DIR}" "${PARTITA_GRAPHVIZ_DIR}/graphviz")
