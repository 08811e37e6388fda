# partita-rsh starts often, so this part needs neither LLVM nor the runtime.
find_package(Threads REQUIRED)
add_library(PartitaSessions STATIC Session.cpp)
target_link_libraries(PartitaSessions PUBLIC PartitaPeers Threads::Threads)

partita_add_library(PartitaRendezvous EXCEPTIONS
  Allotment.cpp
  Copies.cpp
  Follower.cpp
  JobKey.cpp
  Leader.cpp
  Rendezvous.cpp
  LINK PartitaLaunch PartitaSessions)
