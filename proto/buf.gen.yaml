# make generate runs this over all of proto/. Each kind of service has one plugin: what nodes say to each other is
# plain gRPC, what operators say is connect (gRPC and JSON over HTTP), and the log's messages have no service.
version: v2
plugins:
  - local: protoc-gen-go
    out: proto
    opt: paths=source_relative
  - local: protoc-gen-go-grpc
    out: proto
    types:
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
    opt:
      - paths=source_relative
      - simple
