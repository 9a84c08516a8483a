package meta

import (
	"fmt"
	"strings"
	"testing"
)

func TestProjectsDoNotUseUpEachOthersLimits(t *testing.T) {
	s := newStoryRunner(t)
	s.must("init version=10\nterm n=1\nremote name=r")
	for kind, line := range map[namedKind]string{
		mirrorKind:  "mirror name=p%d/m%d repos=p%[1]d/** remote=r",
		webhookKind: "webhook name=p%d/w%d repos=p%[1]d/**",
		remoteKind:  "remote name=p%d/r%d",
	} {
		for i := range kind.registry + 1 {
			s.must(fmt.Sprintf(line, i/kind.perProject, i))
		}
		if got := s.runEntry([]string{fmt.Sprintf(line, 0, 9999)}); !strings.Contains(got, "too_large") {
			t.Errorf("one more of the %s of a full project: %s", kind.plural, got)
		}
	}
	s.must("mirror name=all repos=** remote=r\nwebhook name=all repos=**\nremote name=other")
}
