package docs

import (
	"regexp"
	"strings"
	"testing"
)

// guides returns the pages of the manual outside the reference, by their path from the manual's folder.
func guides(t *testing.T) map[string]string {
	t.Helper()
	all := map[string]string{}
	for path, text := range pages(t) {
		page, inManual := strings.CutPrefix(path, "deploy/docs/")
		if inManual && !strings.HasPrefix(page, "reference/") {
			all[page] = text
		}
	}
	if len(all) == 0 {
		t.Fatal("the manual has no pages")
	}
	return all
}

func TestGuidesAreShort(t *testing.T) {
	t.Parallel()
	const maxWords = 1200
	for page, text := range guides(t) {
		if n := len(strings.Fields(text)); n > maxWords {
			t.Errorf("%s has %d words, and at most %d are allowed: limits and formats belong in reference/", page, n, maxWords)
		}
	}
}

func TestOnlyTheUpgradePagesMentionCommandVersions(t *testing.T) {
	t.Parallel()
	mention := regexp.MustCompile(`(?i)command[\s-]+version`)
	for page, text := range guides(t) {
		if !strings.HasSuffix(page, "/upgrade.md") && mention.MatchString(text) {
			t.Errorf("%s mentions command versions: move that to admin/upgrade.md", page)
		}
	}
}
