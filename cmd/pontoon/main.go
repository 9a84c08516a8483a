// Command pontoon is a highly available OCI container registry. "pontoon serve" runs a node, and the other commands
// administer a node or its cluster.
//
// The commands are in cmd/internal/cli. Package cmd/internal/server builds and runs a node.
package main

import "github.com/pontoon-registry/pontoon/cmd/internal/cli"

// release is set by the linker: -X main.release=v1.2.3.
var release = ""

func main() { cli.Main(release) }
