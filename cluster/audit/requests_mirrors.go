package audit

import (
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// RecordExport records an image that a mirror has sent to its remote as a pull by the mirror. The subject names its creator.
func (t *Trail) RecordExport(mirror *metav1.Mirror, repository string, d meta.Digest) {
	t.Record(&Record{
		Action: "manifest.pull", Outcome: accepted, User: "system:mirror:" + mirror.GetName(), Method: "system",
		Repository: repository, Digest: d.String(), Subject: mirror.GetCreated().GetActor(),
		Reason: "sent to the remote " + mirror.GetRule().GetRemote(),
	})
}
