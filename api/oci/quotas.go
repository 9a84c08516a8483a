package oci

import (
	"io"
	"net/http"
	"time"

	"github.com/pontoon-registry/pontoon/meta"
)

// The state machine enforces quotas (META-12), and package push avoids transferring bytes that would be rejected. This
// file reports quota warnings and errors to clients.

// lingerTime limits how long the body of a rejected upload is read after the response.
const lingerTime = 30 * time.Second

// warnOfQuota warns a pusher that the project is close to its quota. The local state already includes the push
// (CLUSTER-2).
func (c *call) warnOfQuota() {
	_ = c.Ledger.View(c.r.Context(), meta.Read{Local: true}, func(v *meta.View) error { // the push has succeeded in any case
		s, err := v.Quotas().Of(meta.ProjectOf(c.name))
		if err != nil || s.Quota == nil {
			return err
		}
		if text := s.Warning(); text != "" {
			c.warn(text)
		}
		return nil
	})
}

// rejectAndDrain sends an error to an HTTP/1 client that may still be sending a layer, and then drains the body. Closing
// at once would reset the connection, and the client would show a broken pipe instead of the error (RFC 9112, section
// 9.6). net/http does not allow the draining if the client asked for 100 Continue and has not received it.
func (c *call) rejectAndDrain(err error) {
	ctl := http.NewResponseController(c.w)
	duplex := ctl.EnableFullDuplex()
	c.w.Header().Set("Connection", "close")
	c.writeError(err)
	if duplex == nil && ctl.Flush() == nil && ctl.SetReadDeadline(time.Now().Add(min(lingerTime, c.IdleTimeout))) == nil {
		_, _ = io.Copy(io.Discard, c.r.Body) // the response is already sent
	}
}
