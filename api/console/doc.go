// Package console serves the web console at /ui/: pages that the server renders, over the calls of the operators' API.
//
// It promises:
//
//   - CONSOLE-1. A page learns and changes things only by calls that the command line makes too, as the visitor. The console reads
//     no ledger and no store, and judges no right.
//   - CONSOLE-2. GET changes nothing, but that the return from an issuer opens a session. A form from another origin is refused.
//   - CONSOLE-3. Foreign text stays text. Only html/template writes markup, the Content-Security-Policy allows no inline script or
//     style, and characters that would reorder or hide text are shown by their number.
//   - CONSOLE-4. Links and forms work without the script.
//   - CONSOLE-5. A request has bounds: its time, its form, and how many are served at once. A page makes a bounded number of calls.
//     Who has not logged in, or reads slowly, takes no turn from who has.
//   - CONSOLE-6. Every sentence of its own is in texts/, in each language. Sentences of the server stay English.
//
// It does not keep anything between requests, so any node may serve the next one. It is no API: markup may change with any
// release.
//
// An area of the console is a file with its routes and handlers, templates in pages/, and a file of texts for each language.
package console
