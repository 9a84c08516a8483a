// Package console serves the web console at /ui/. Its pages are rendered on the server from admin API calls.
//
// Each area of the console consists of a Go file with routes and handlers, and a translation file for each language in
// texts/. Lists and forms are built from the elements in page*.go and need no template; admin_quotas.go is a short example,
// and navigation_tabs.go places a page in a project or in the administration area. Pages with a layout of their own have a
// template in pages/: browse*.go show images (translation keys look.*), and action*.go preview and make changes (act.*).
//
// # Guarantees
//
//   - CONSOLE-1: Pages read and change data only through the API calls that the CLI also uses, with the visitor's
//     identity. The console accesses neither the metadata nor the layer store, and makes no authorization decisions.
//     Logins and changes of the visitor's own credentials go to auth.Authenticator.
//   - CONSOLE-2: GET requests change nothing, except that the OIDC callback starts a session. Cross-origin forms are
//     rejected.
//   - CONSOLE-3: Untrusted text cannot run scripts, load resources, add forms or take the ID of a page element. Only a
//     README is interpreted, as Markdown without HTML, and the result is sanitized against a list of elements
//     (markdown.go). All other markup comes from html/template. The Content-Security-Policy forbids inline scripts and
//     styles, and characters that would reorder or hide text are shown as code points.
//   - CONSOLE-4: Links and forms work without JavaScript.
//   - CONSOLE-5: Request duration, form size and concurrency are limited, and a page makes a bounded number of API calls.
//     Anonymous visitors and slow readers do not take slots from users who are logged in.
//   - CONSOLE-6: All of the console's own text is in texts/, in every language. Server messages remain in English.
//   - CONSOLE-7: An object that `pontoon apply` manages is marked with its source, and cannot be changed or deleted
//     (managed.go). Operations that leave its settings alone, such as running a mirror, stay available.
//   - CONSOLE-8: Passwords, codes, keys and the secrets of password links never appear in a request's URL, so they reach
//     no access log, trace or Referer header.
//   - No state is kept between requests, so any node can serve the next request.
//
// # Non-guarantees
//
//   - The markup is not an API and may change in any release.
package console
