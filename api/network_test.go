package api

import (
	"net/http"
	"testing"
)

func TestTheRegistryListensOnlyOnTheConfiguredNetwork(t *testing.T) {
	for network, listens := range map[string]bool{"": true, "tcp4": true, "tcp6": false} {
		s := &Server{cfg: Config{Addr: "127.0.0.1:0", Network: network, DebugAddr: disabled, Handler: http.NotFoundHandler()}.withDefaults()}
		l, _, err := s.open(t.Context())
		if (err == nil) != listens {
			t.Errorf("network %q: got %v", network, err)
		}
		if err == nil {
			_ = l.Close()
		}
	}
}
