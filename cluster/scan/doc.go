// Package scan has scanners say what is in images, and writes that into the ledger. It is a duty of the leader.
//
// A scanner speaks Harbor's adapter API (adapter.go), or is Trivy (trivy.go) or any program that prints the adapter's report
// (command.go). Each has a lane of its own:
//
//	moves that wait ──► wanted ─┐
//	events ───────────► pushed ─┼─► workers ─► the scanner ─► VEX ─► reports
//	images in use ────► again  ─┘
//
// # What it promises
//
//	SCAN-1  What is to be scanned follows from rows alone. A new leader finds what the last one left undone.
//	SCAN-2  What a move waits for is scanned first. With more than one worker, old images never take the last one.
//	SCAN-3  A scanner that is down, slow or wrong holds up no other, and changes no finding. It shows in its row, or as a report
//	    that has failed. What is not recognisably a report about the image is never taken for one without findings.
//	SCAN-4  Only the settings say what is run or called. A program gets no shell and no secret among its arguments; its time and
//	    output are bounded, and its process group ends with it. Its right lasts as long as it is waited for.
//	SCAN-5  A VEX statement takes a finding out of the count only if its author pushed it to a repository of Config.HonourVEX. An
//	    attachment affects only the repository that holds it, from version 10 on.
//	SCAN-6  It scans nothing while the cluster is paused, and proposes nothing while nothing changes.
//	SCAN-7  No scanner is asked about an image with a layer that it would fetch from an address in the manifest.
//	SCAN-8  The missing layers of an image in a pull-through cache are fetched before its scan. If that fails, the scan fails.
//	SCAN-9  An adapter whose database is due for an update gets a scan, even if nothing is pushed.
//
// # What it does not
//
// It believes a well-formed report. It is no sandbox: a program runs as the node's user, and one that leaves its process
// group is not found. It verifies no signature of a VEX statement, and makes no SBOM.
package scan
