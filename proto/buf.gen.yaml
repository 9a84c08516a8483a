# `make generate` applies this to all of proto/. Node-to-node services use plain gRPC, and the admin API uses Connect
# (gRPC and JSON over HTTP). The messages of the Raft log have no service.
version: v2
plugins:
  - local: protoc-gen-go
    out: proto
    opt: paths=source_relative
  - local: protoc-gen-go-grpc
    out: proto
    types:
      - pontoon.agent.v1.HolderService
      - pontoon.agent.v1.RosterService
      - pontoon.agent.v1.TrackerService
      - pontoon.audit.v1
      - pontoon.checkup.v1
      - pontoon.cluster.v1
      - pontoon.raft.v1
    opt:
      - paths=source_relative
      - require_unimplemented_servers=true
  - local: protoc-gen-connect-go
    out: proto
    types:
      - pontoon.admin.v1
      - pontoon.agent.v1.FleetService
      - pontoon.agent.v1.HolderService
      - pontoon.agent.v1.SwarmService
    opt:
      - paths=source_relative
      - simple
