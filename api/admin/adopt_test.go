package admin

import (
	"context"
	"testing"

	"github.com/pontoon-registry/pontoon/meta"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// idleAdopter only reports the caller.
type idleAdopter struct{}

func (idleAdopter) Adopt(_ context.Context, _ *adminv1.AdoptRequest, by *metav1.Envelope, send func(*adminv1.AdoptResponse) error) error {
	return send(&adminv1.AdoptResponse{Warnings: []string{by.GetActor().GetSubject()}})
}

func TestReadOnlyNodeAllowsOnlyADryRunImport(t *testing.T) {
	f := newAccessFixture(t)
	f.serve(func(c *Config) {
		c.ReadOnly = meta.Refuse(metav1.Kind_KIND_UNSUPPORTED, metav1.Noun_NOUN_NODE, "read-only")
	})
	f.want("root", "Adopt", "{'store':'old'}", "failed_precondition", "read-only")
	f.want("root", "Adopt", "{'store':'old','dryRun':true}", "user:root")
}
