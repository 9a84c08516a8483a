package mirror

import (
	"testing"
	"time"

	v1 "github.com/opencontainers/image-spec/specs-go/v1"
)

func TestAMirrorCopiesATagThatIsImportedAfterItsDeletion(t *testing.T) {
	for _, config := range []string{`{}`, `{"created":"2025-06-01T00:00:00Z"}`} {
		inBothDirections(t, func(source, target, owner *world) {
			imported := source.publish(addWithConfig(source.studio, "studio", "", v1.MediaTypeImageConfig, config), app, "latest")
			export := source.exportLayout("latest")
			source.push(app+":latest", "earlier")
			owner.runMirror()
			time.Sleep(time.Second)
			source.remove(app, "latest")
			source.runImport("layout", export)
			owner.runMirror()
			target.equal(target.tag(app, "latest"), imported.Digest)
		})
	}
}
