package cli

import (
	"io"
	"testing"

	"github.com/pontoon-registry/pontoon/cluster/standby"
)

func TestCommandsForTheOtherSiteGetNoConnectionFlags(t *testing.T) {
	remote := render(func(w io.Writer) {
		describeFailover(w, &standby.Report{Images: []string{"a:v1"}})
		describeFailover(w, &standby.Report{Cluster: "new"})
	}) + "run `pontoon snapshot save` at the primary site\n"
	got := addLocalFlags(remote+"run `pontoon doctor`", "--config c", func([]string) bool { return true })
	if got != remote+"run `pontoon doctor --config c`" {
		t.Error(got)
	}
}
