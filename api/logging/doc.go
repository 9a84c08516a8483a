// Package logging provides a node's structured logger, which redacts secrets, and a queue that decouples logging from a
// slow or blocked output.
//
// # Guarantees
//
//   - A logger from [New] redacts the value of every attribute whose key names a secret, and every secret that package
//     redact recognizes in a message or value.
//   - API-9: Logging through a [Queue] never waits for the reader of the log. A full queue drops lines, starting with the
//     lowest level, and later logs how many lines it dropped.
//   - A Queue writes whole lines, in the order in which they were logged.
//
// # Non-guarantees
//
//   - A secret without a recognizable format, such as a password, is logged if its attribute has an ordinary key.
//   - Lines that are still queued when the process is killed or crashes are lost.
package logging
