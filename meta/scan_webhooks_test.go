package meta

import (
	"fmt"
	"strings"
	"testing"
)

//test:norace
func TestCopyingAVulnerableImageDecodesNoUnrelatedWebhooks(t *testing.T) {
	c := newAdmissionFixture(t, "")
	d, copies := c.scan(c.image("bad"), vulnerability("CVE-1", "high", "2")), 0
	allocations := func() float64 {
		return testing.AllocsPerRun(20, func() {
			copies++
			c.must(c.promote(d, fmt.Sprint("a/copy", copies)))
		})
	}
	before := allocations()
	const create = `create_webhook {webhook {name: "%sw%d" repositories: "%[1]s**" actions: %[3]q sealed: %q}}`
	for i := range maxWebhooks {
		c.must(c.text(create, "", i, "tag.put", strings.Repeat("x", 200)))
		c.must(c.text(create, fmt.Sprintf("p%d/", i/maxProjectWebhooks), i, "finding.new", strings.Repeat("x", 200)))
	}
	if after := allocations(); after > before+maxWebhooks {
		t.Errorf("got %v allocations, and %v without webhooks", after, before)
	}
}
