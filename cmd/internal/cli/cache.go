package cli

import (
	"cmp"
	"fmt"
	"io"
	"slices"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/pontoon-registry/pontoon/api/words"
	"github.com/pontoon-registry/pontoon/cmd/internal/objectfile"
	"github.com/pontoon-registry/pontoon/cmd/verb"
	"github.com/pontoon-registry/pontoon/meta/units"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
)

type proxyClient = adminv1connect.ProxyServiceClient

var proxyService = newService(adminv1connect.NewProxyServiceClient)

func newCache(a *app) *cobra.Command {
	cmd := group("cache", "Manage pull-through caches of other registries",
		newCacheCreate(a), newCacheUpdate(a), newCacheList(a), newCacheShow(a), newCacheDelete(a), newCacheWaiting(a), newCacheRelease(a))
	return renamedFrom("proxy", withTopic("pull-through-cache", cmd))
}

// findProxy returns the pull-through cache with a prefix.
func (a *app) findProxy(cmd *cobra.Command, prefix string) (*adminv1.Proxy, error) {
	res, err := call(cmd.Context(), a, proxyService, proxyClient.ListProxies, &adminv1.ListProxiesRequest{})
	if err != nil {
		return nil, err
	}
	i := slices.IndexFunc(res.GetProxies(), func(proxy *adminv1.Proxy) bool {
		return proxy.GetRepositories() == objectfile.CachePattern(prefix)
	})
	if i < 0 {
		return nil, fmt.Errorf("you have no cache with the pattern %q: see `pontoon cache list`", objectfile.CachePattern(prefix))
	}
	return res.GetProxies()[i], nil
}

func newCacheList(a *app) *cobra.Command {
	return &cobra.Command{
		Use:     "list",
		Short:   "List pull-through caches with their usage and upstream errors",
		Example: "  pontoon cache list",
		Args:    exactArgs(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			res, err := call(cmd.Context(), a, proxyService, proxyClient.ListProxies, &adminv1.ListProxiesRequest{})
			if err != nil {
				return err
			}
			return a.show(res, func(w io.Writer) { a.writeProxies(w, res.GetProxies()...) })
		},
	}
}

func proxyDuration(d *durationpb.Duration, zero string) string {
	if d.AsDuration() == 0 {
		return zero
	}
	return units.Duration(int64(d.AsDuration()))
}

func proxySize(proxy *adminv1.Proxy) string {
	if proxy.GetSize() == 0 {
		return "no limit"
	}
	return units.Bytes(proxy.GetSize())
}

func (a *app) writeProxies(w io.Writer, all ...*adminv1.Proxy) {
	var rows [][]string
	var warnings []string
	for _, proxy := range all {
		from := cmp.Or(proxy.GetRemote(), "proxy.remoteurl")
		if proxy.GetUpstream() != "" {
			from += " (" + proxy.GetUpstream() + ")"
		}
		rows = append(rows, []string{
			proxy.GetRepositories(),
			from,
			verb.Cell(proxy.GetAllow()...),
			verb.Cell(proxy.GetNamespaces()...),
			proxyDuration(proxy.GetFresh(), "0s"),
			proxyDuration(proxy.GetStale(), "no limit"),
			proxyDuration(proxy.GetKeep(), "no limit"),
			proxySize(proxy),
			fmt.Sprint(proxy.GetFetchedRepositories()),
			fmt.Sprint(proxy.GetFetchedTags()),
		})
		if proxy.GetTrouble() != "" {
			warnings = append(warnings, proxy.GetRepositories()+": "+proxy.GetTrouble())
		}
	}
	a.writeTable(w, "CACHE\tREMOTE\tALLOWS\tNS\tTAG TTL\tSTALE\tKEEP\tSIZE\tREPOSITORIES\tTAGS", rows)
	for _, proxy := range all {
		if age := proxyDuration(proxy.GetMinAge(), ""); age != "" {
			verb.Say(w, "%s serves new images after a minimum age of %s: see `pontoon cache waiting`", proxy.GetRepositories(), age)
		}
		if proxy.GetKeepRemovedTags() {
			verb.Say(w, "%s keeps tags that its upstream removes", proxy.GetRepositories())
		}
	}
	verb.Warn(w, warnings)
}

func newCacheDelete(a *app) *cobra.Command {
	var consent verb.Consent
	cmd := &cobra.Command{
		Use:     "delete PREFIX",
		Aliases: []string{"remove"},
		Short:   "Delete a pull-through cache; cached images are kept until you delete their repositories",
		Example: "  pontoon cache delete hub",
		Args:    exactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			proxy, err := a.findProxy(cmd, args[0])
			if err != nil {
				return err
			}
			rest := "its cached images are still served, but are no longer refreshed or evicted"
			for _, warning := range words.CacheRemovalWarnings(proxy) {
				rest += "; " + warning
			}
			preview := func(w io.Writer) {
				a.writeProxies(w, proxy)
				verb.Say(w, "would remove this cache; %s", rest)
			}
			if ok, err := a.confirmChange(cmd, consent, proxy, preview); !ok {
				return err
			}
			req := &adminv1.RemoveProxyRequest{Repositories: proxy.GetRepositories()}
			res, err := call(cmd.Context(), a, proxyService, proxyClient.RemoveProxy, req)
			if err != nil {
				return err
			}
			return a.showf(res, "removed cache %s; %s", proxy.GetRepositories(), rest)
		},
	}
	consent.Flags(cmd)
	return cmd
}
