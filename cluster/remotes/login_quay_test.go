package remotes

import (
	"fmt"
	"testing"

	"github.com/pontoon-registry/pontoon/blobs/remotetest"
)

func TestQuayLoginFromHarborIsUnpacked(t *testing.T) {
	withHarness(t, remotetest.Options{}, func(w *harness) {
		stored := `{"account_name": "ada", "docker_cli_password": "` + password + `"}`
		w.must(w.set("quay", fmt.Sprintf(`url: "http://up.test" user: "json_file" password: %q`, stored)))
		w.must(w.lookup(0, "quay"))
	})
}
