package api

import "net/http"

// consoleMount is the key of the web console in Config.Mounts.
const consoleMount = "/ui"

// typedByPerson tells a browser that opens a page from a health check, which must get its 200 at "/". Accept does not tell
// them apart: some checks ask for text/html. Browsers send the first header over HTTPS, and the second also without.
func typedByPerson(r *http.Request) bool {
	return r.Header.Get("Sec-Fetch-Dest") == "document" || r.Header.Get("Upgrade-Insecure-Requests") == "1"
}

func noConsole(w http.ResponseWriter, _ *http.Request) {
	http.Error(w, "this node serves no console: set console.enabled to true, or REGISTRY_CONSOLE_ENABLED=true, on every node", http.StatusNotFound)
}
