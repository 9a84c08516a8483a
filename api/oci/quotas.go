package oci

import (
	"io"
	"net/http"
	"time"

	"github.com/pontoon-registry/pontoon/meta"
)

// Apply judges quotas (META-12), and package push spares the bytes that it would refuse. This file has what clients hear of them.

// lingerTime bounds how long the body of a refused upload is read after the answer.
const lingerTime = 30 * time.Second

// warnOfQuota tells a pusher that the project is filling up. This node's state has the push (CLUSTER-2).
func (c *call) warnOfQuota() {
	_ = c.Ledger.View(c.r.Context(), meta.Read{Local: true}, func(v *meta.View) error { // the push stands without a warning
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

// refuseSender answers a client that may still be sending a layer over HTTP/1, and reads on until it stops. Closing at once
// would reset the connection, and the client would show a broken pipe instead of the answer (RFC 9112, section 9.6).
func (c *call) refuseSender(err error) {
	ctl := http.NewResponseController(c.w)
	duplex := ctl.EnableFullDuplex()
	c.w.Header().Set("Connection", "close")
	c.writeError(err)
	if duplex == nil && ctl.Flush() == nil && ctl.SetReadDeadline(time.Now().Add(min(lingerTime, c.IdleTimeout))) == nil {
		_, _ = io.Copy(io.Discard, c.r.Body) // however it ends, the answer is out
	}
}
