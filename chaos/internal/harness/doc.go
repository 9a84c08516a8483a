// Package harness starts and controls what end-to-end tests need: Pontoon nodes and clusters, an S3 server, HAProxy, and an
// HTTP client for the OCI distribution protocol. A typical test begins with
//
//	c := harness.NewCluster(t, harness.NewBucket(t), harness.Options{})
//	client := harness.NewClient(c.URL())
//
// The TestMain of every package that uses the harness must call [Main].
//
// # Environment
//
//   - PONTOON_TEST_BIN is a directory with the binaries pontoon and pontoon-faults, and those of `make previous`. If it
//     is unset, the first two are built from the source tree, and tests of upgrades log NOT RUN. Child processes do not
//     inherit it.
//   - LONG=1 runs tests at full length and with all clients. BRIEF=1 shortens them, as in CI.
//   - PEER_DISTRIBUTION, PEER_ZOT, PEER_ZOTSYNC, PEER_NGINX and PEER_S3 name third-party servers.
//
// Relative paths in these variables are resolved from the module root.
//
// # Guarantees
//
//   - The harness uses only the binary, HTTP and storage. It imports no product code, so a test sees what a user would see.
//   - Every process that it starts is stopped when the test ends. The logs of a failed test are kept, and their path is
//     logged.
//   - Servers listen only on loopback or in network namespaces that a test created.
//   - Test binaries that run at the same time never get the same port.
//
// # Non-guarantees
//
//   - It runs only on Linux, because it uses signals and /proc.
//   - It does not install programs. A test fails if versitygw, haproxy or another program that it needs is missing.
//   - Servers and clients share one machine, so timings hold only for such a setup.
package harness
