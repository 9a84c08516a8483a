package cli

import (
	"cmp"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/api/words"
	"github.com/pontoon-registry/pontoon/cmd/verb"
	"github.com/pontoon-registry/pontoon/meta/units"
)

func newCacheShow(a *app) *cobra.Command {
	return &cobra.Command{
		Use:     "show PREFIX",
		Short:   "Show the settings and usage of a pull-through cache",
		Example: "  pontoon cache show hub",
		Args:    exactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			proxy, err := a.findProxy(cmd, args[0])
			if err != nil {
				return err
			}
			removed := "deleted"
			if proxy.GetKeepRemovedTags() {
				removed = "kept"
			}
			lines := words.Lines{
				{Name: "cache", Text: proxy.GetRepositories()},
				{Name: "remote", Text: cmp.Or(proxy.GetRemote(), "proxy.remoteurl")},
				{Name: "upstream", Text: orDash(proxy.GetUpstream())},
				{Name: "allow", Text: verb.Cell(proxy.GetAllow()...)},
				{Name: "ns", Text: verb.Cell(proxy.GetNamespaces()...)},
				{Name: "tag TTL", Text: proxyDuration(proxy.GetFresh(), "0s")},
				{Name: "max stale", Text: proxyDuration(proxy.GetStale(), "no limit")},
				{Name: "keep", Text: proxyDuration(proxy.GetKeep(), "no limit")},
				{Name: "size", Text: proxySize(proxy)},
				{Name: "minimum age", Text: proxyDuration(proxy.GetMinAge(), "none")},
				{Name: "removed tags", Text: removed},
				{Name: "cached", Text: fmt.Sprintf("%d repositories, %d tags", proxy.GetFetchedRepositories(), proxy.GetFetchedTags())},
			}
			if proxy.GetTrouble() != "" {
				lines = append(lines, words.Line{Name: "problem", Text: units.Escape(proxy.GetTrouble())})
			}
			return a.show(proxy, func(w io.Writer) { lines.Write(w, len("removed tags")+1) })
		},
	}
}
