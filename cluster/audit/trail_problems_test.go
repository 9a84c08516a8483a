package audit

import (
	"context"
	"io"
	"testing"

	"github.com/pontoon-registry/pontoon/meta/health"
)

func TestAFailingReceiverIsItsOwnResource(t *testing.T) {
	trail := &Trail{problems: map[string]error{"send to syslog": io.EOF, "ship to the backups": io.EOF}}
	var registry health.Registry
	_ = registry.Run(t.Context(), "job", false, func(ctx context.Context) error {
		health.Watch(ctx, trail.checkJob)
		if got := registry.Status(ctx)[0].Problems; len(got) != 2 || got[0].Resource != "audit" || got[1].Resource != "" {
			t.Errorf("the job has the problems %+v", got)
		}
		return nil
	})
}
