package setup

import (
	"fmt"
	"strings"
	"testing"
)

func TestTheStepsFitAnotherDirectoryAndAMount(t *testing.T) {
	dir := t.TempDir()
	r, err := setUp(dir, cluster3+"--mount /mnt/layers")
	must(t, err)
	for _, want := range []string{"mount the same shared file system at /mnt/layers", "copy " + dir + "/mount.conf", "--config " + word(dir+"/config.yml")} {
		if !strings.Contains(fmt.Sprint(r.Steps), want) {
			t.Errorf("no step says %q: %v", want, r.Steps)
		}
	}
}
