package chaos

import (
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/check"
)

// linearizeTimeout limits the search for a linearization of one tag, manifest or lock.
const linearizeTimeout = 20 * time.Second

// linearize checks the history of an epoch against the models. It writes a visualization of each part that is not
// linearizable.
func (c *workload) linearize(s *epoch, ops []check.Operation) {
	found := check.CheckLinear(ops, linearizeTimeout)
	c.judgement.Join(found)
	for i, bad := range found.Bad {
		page := filepath.Join(c.testbed.dir, fmt.Sprintf("season%d-%d.html", s.number, i))
		if err := os.WriteFile(page, bad.Visualization, 0o644); err != nil {
			c.testbed.t.Error(err)
		}
		c.testbed.t.Logf("%s %s: %s, %d operations; see %s", bad.Model, bad.Name, bad.Decision, bad.Operations, page)
	}
}
