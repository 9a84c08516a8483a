package api

import (
	"fmt"
	"net/http"
	"strings"
	"time"
)

// WriteHeadWithReason sends the whole response to a HEAD request, with a reason in its status line, and closes the connection. net/http
// has no other way to set that text. It returns false and sends nothing if there is no status line, as in HTTP/2.
func (w *response) WriteHeadWithReason(status int, reason string) bool {
	conn, out, err := w.ctl.Hijack()
	if err != nil {
		return false
	}
	defer conn.Close()
	w.status, w.latency = status, time.Since(w.state.begin)
	printable := strings.Map(func(r rune) rune {
		if r < ' ' || r > '~' {
			return ' '
		}
		return r
	}, reason)
	w.Header().Set("Connection", "close")
	w.Header().Set("Date", time.Now().UTC().Format(http.TimeFormat))
	// An error below means that the client has disconnected.
	_ = conn.SetWriteDeadline(time.Now().Add(w.idleTimeout))
	fmt.Fprintf(out, "HTTP/1.1 %d %s: %.500s\r\n", status, http.StatusText(status), printable)
	_ = w.Header().Write(out)
	fmt.Fprint(out, "\r\n")
	_ = out.Flush()
	return true
}
