package server

import (
	"log"
	"log/slog"
	"strings"
	"testing"
)

// Libraries write to the node's log, so they cannot block on its reader either.
func TestLibrariesWriteToOurLog(t *testing.T) {
	var got syncBuffer
	release := redirectStandardLog(slog.New(slog.NewTextHandler(&got, nil)))
	defer release()
	for name, c := range map[string]struct{ severity, want string }{
		"errors alone": {"", "failed"}, "all": {"info", "starts"}, "none": {"off", ""},
	} {
		l := GRPCLogger(func(string) string { return c.severity })
		l.Info("gRPC of " + name + " starts")
		l.Error("gRPC of " + name + " failed")
		if has := strings.Contains(got.String(), "gRPC of "+name+" "+c.want); has != (c.want != "") {
			t.Errorf("%s: the log says %s", name, got.String())
		}
	}
	log.Print("Unsolicited response")
	if !strings.Contains(got.String(), `level=WARN msg="message from a library" text="Unsolicited response"`) {
		t.Errorf("the log says %s", got.String())
	}
}
