package demo

import (
	"os"
	"os/exec"
	"strings"
	"testing"
)

// The suggested commands use the path by which the program was started, and an image that the demo has pushed.
func TestTheAdviceNamesWhatIsThere(t *testing.T) {
	t.Parallel()
	var out strings.Builder
	n := &node{name: "node1", config: "/d/node1.yml", cmd: &exec.Cmd{Process: &os.Process{Pid: 7}}}
	d := &demo{cfg: Config{Out: &out}, addr: "127.0.0.1:5000", nodes: []*node{n}}
	d.printSuggestions()
	for _, line := range []string{
		os.Args[0] + " status --config /d/node1.yml\n",
		"crane copy 127.0.0.1:5000/demo/hello:before 127.0.0.1:5000/mine/hello\n",
	} {
		if !strings.Contains(out.String(), "\n  "+line) {
			t.Errorf("the advice lacks %q:\n%s", line, &out)
		}
	}
}
