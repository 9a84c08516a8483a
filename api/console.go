package api

import "net/http"

// consoleMount is the key of the web console in Config.Mounts.
const consoleMount = "/ui"

// isBrowserNavigation reports whether a request comes from a browser that opens a page. Health checks must still get 200
// at "/", and the Accept header cannot identify them because some ask for text/html. Browsers send Sec-Fetch-Dest only
// over HTTPS, and Upgrade-Insecure-Requests also over HTTP.
func isBrowserNavigation(r *http.Request) bool {
	return r.Header.Get("Sec-Fetch-Dest") == "document" || r.Header.Get("Upgrade-Insecure-Requests") == "1"
}

func serveConsoleDisabled(w http.ResponseWriter, _ *http.Request) {
	http.Error(w, "this node serves no console: set console.enabled to true, or REGISTRY_CONSOLE_ENABLED=true, on every node",
		http.StatusNotFound)
}
