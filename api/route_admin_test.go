package api

import (
	"io"
	"net/http"
	"testing"
	"testing/synctest"
	"time"
)

func TestAdminStreamHasNoRequestDeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, p := startPipes(t, ok, func(c *Config) {
			c.Mounts = map[string]http.Handler{"/pontoon.admin.v1.": http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				_, _ = io.Copy(io.Discard, r.Body)
				for i := 0; i < 3 && r.Context().Err() == nil; i++ {
					_, _ = io.WriteString(w, "x")
					w.(http.Flusher).Flush()
					time.Sleep(time.Hour)
				}
			})}
		})
		c := dial(t, p)
		_, _ = io.WriteString(c, "POST /pontoon.admin.v1.CollectionService/RunCycle HTTP/1.1\r\nHost: r\r\nContent-Length: 2\r\n\r\n{}")
		if !receivedWhole(c, 3) {
			t.Error("the stream was cut")
		}
	})
}
