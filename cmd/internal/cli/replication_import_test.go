package cli

import (
	"testing"
	"time"

	v1 "github.com/opencontainers/image-spec/specs-go/v1"
)

func TestAMirrorCopiesATagThatIsImportedAfterItsDeletion(t *testing.T) {
	for _, config := range []string{`{}`, `{"created":"2025-06-01T00:00:00Z"}`} {
		inBothDirections(t, func(source, target, owner *mirrorRig) {
			imported := source.publish(addWithConfig(source.builder, "studio", "", v1.MediaTypeImageConfig, config), appRepository, "latest")
			export := source.exportLayout("latest")
			source.push(appRepository+":latest", "earlier")
			owner.runMirror()
			time.Sleep(time.Second)
			source.remove(appRepository, "latest")
			source.runImport("layout", export)
			owner.runMirror()
			target.wantEqual(target.tag(appRepository, "latest"), imported.Digest)
		})
	}
}
