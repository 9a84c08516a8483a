// Package scan runs vulnerability scanners on images and stores their reports in the metadata store. It is a leader job.
//
// A scanner is a service that implements Harbor's adapter API (adapter.go), Trivy (trivy.go), or any program that prints
// a report in the adapter API's format (command.go). Each scanner has its own pipeline, with a queue of four priorities:
//
//	waiting tag updates ──► wanted ────┐
//	events ───────────────► pushed ────┼─► workers ─► scanner ─► VEX ─► reports
//	users' requests ──────► requested ─┤
//	images in use ────────► rescan ────┘
//
// # Guarantees
//
//   - SCAN-1: The images to scan are derived from the metadata store alone, so a new leader finds the work that its
//     predecessor left.
//   - SCAN-2: Images that a tag update is waiting for are scanned first. With more than one worker, rescans and requests
//     for whole repositories never occupy all workers.
//   - SCAN-3: A scanner that is down, slow or faulty delays no other scanner and changes no stored vulnerability. The
//     problem appears in the scanner's status or as a failed report. Output that is not recognizably a report on the
//     image is never treated as a clean result.
//   - SCAN-4: Only the configuration determines what is executed or called. A program gets no shell and no secrets in its
//     arguments. Its run time and output are limited, and its process group is killed when it exits. Its pull token
//     expires with the scan's timeout.
//   - SCAN-5: A VEX statement suppresses a vulnerability only if its author pushed it to a repository in
//     Config.HonourVEX. From command version 10 on, an attachment affects only the repository that holds it.
//   - SCAN-6: Nothing is scanned while the cluster is paused, and nothing is proposed while nothing changes.
//   - SCAN-7: No scanner is given an image with a layer that it would fetch from a URL in the manifest.
//   - SCAN-8: The missing layers of an image in a pull-through cache are fetched before its scan. If that fails, the scan
//     fails.
//   - SCAN-9: An adapter whose database is due for an update gets a scan request, even if nothing is pushed.
//   - SCAN-10: A user's request stays in the metadata store until each scanner has tried each of its images once. Only
//     images that lack a layer are skipped.
//   - SCAN-11: An image with an encrypted layer is given to no scanner. It is reported as unscannable, never as clean.
//   - SCAN-12: Trivy's package list is stored as a blob that its report keeps. A scan replaces a missing blob. A list that
//     cannot be stored fails no scan.
//   - SCAN-13: If Trivy does not check the packages of an image's operating system, the image is reported as unscannable. The
//     vulnerabilities of its other packages are kept, and it is rescanned like any image.
//
// # Non-guarantees
//
//   - A well-formed report is trusted.
//   - A release without advisories is detected only in a local database of Trivy.
//   - There is no sandbox. A program runs as the node's user, and a process that leaves its process group is not killed.
//   - The package does not verify signatures of VEX statements.
//   - After a failure of the store or a change of the leader, an image may lack its package list until its next scan.
package scan
