// Package proxying has the verbs of `pontoon proxy`. They judge nothing: the node does.
package proxying

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/pontoon-registry/pontoon/cmd/verb"
	"github.com/pontoon-registry/pontoon/meta/policy"
	"github.com/pontoon-registry/pontoon/meta/units"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
)

type client = adminv1connect.ProxyServiceClient

// Program is what the verbs share with all others. All fields are required.
type Program struct {
	verb.Frame
	Dial func(context.Context) (adminv1connect.ProxyServiceClient, error)
}

// Verb builds the group.
func Verb(p Program) *cobra.Command {
	return p.Group("proxy", "Manage pull-through caches (proxy caches) of other registries", p.newProxyCreate(), p.newProxyUpdate(), p.newProxyList(), p.newProxyDelete())
}

func call[Req, Res any](cmd *cobra.Command, p Program, method func(client, context.Context, *Req) (*Res, error), req *Req) (*Res, error) {
	ctx, cancel := context.WithTimeout(cmd.Context(), p.CallTime)
	defer cancel()
	c, err := p.Dial(ctx)
	if err != nil {
		return nil, err
	}
	return method(c, ctx, req)
}

// patternOf takes hub and hub/ for hub/**, which a shell may expand.
func proxyPattern(prefix string) string {
	if strings.Contains(prefix, "*") {
		return prefix
	}
	return strings.TrimSuffix(prefix, "/") + "/" + policy.Everything
}

// find answers the proxy of a prefix.
func (p Program) findProxy(cmd *cobra.Command, prefix string) (*adminv1.Proxy, error) {
	res, err := call(cmd, p, client.ListProxies, &adminv1.ListProxiesRequest{})
	if err != nil {
		return nil, err
	}
	i := slices.IndexFunc(res.GetProxies(), func(one *adminv1.Proxy) bool { return one.GetRepositories() == proxyPattern(prefix) })
	if i < 0 {
		return nil, fmt.Errorf("you have no proxy with the pattern %q: see `pontoon proxy list`", proxyPattern(prefix))
	}
	return res.GetProxies()[i], nil
}

func (p Program) newProxyList() *cobra.Command {
	return &cobra.Command{
		Use: "list", Short: "List pull-through caches with their usage and upstream errors", Example: "  pontoon proxy list", Args: p.Exactly(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			res, err := call(cmd, p, client.ListProxies, &adminv1.ListProxiesRequest{})
			if err != nil {
				return err
			}
			return p.Show(res, func(w io.Writer) { p.writeProxies(w, res.GetProxies()...) })
		},
	}
}

func (p Program) writeProxies(w io.Writer, all ...*adminv1.Proxy) {
	span := func(d *durationpb.Duration, zero string) string {
		if d.AsDuration() == 0 {
			return zero
		}
		return units.Duration(int64(d.AsDuration()))
	}
	var rows [][]string
	var warnings []string
	for _, one := range all {
		from, size := cmp.Or(one.GetRemote(), "proxy.remoteurl"), "no limit"
		if one.GetUpstream() != "" {
			from += " (" + one.GetUpstream() + ")"
		}
		if one.GetSize() > 0 {
			size = units.Bytes(one.GetSize())
		}
		rows = append(rows, []string{
			one.GetRepositories(), from, verb.Cell(one.GetAllow()...), verb.Cell(one.GetNamespaces()...),
			span(one.GetFresh(), "0s"), span(one.GetStale(), "no limit"), span(one.GetKeep(), "no limit"), size,
			fmt.Sprint(one.GetFetchedRepositories()), fmt.Sprint(one.GetFetchedTags()),
		})
		if one.GetTrouble() != "" {
			warnings = append(warnings, one.GetRepositories()+": "+one.GetTrouble())
		}
	}
	p.Columns(w, "PROXY\tREMOTE\tALLOWS\tNS\tFRESH\tSTALE\tKEEP\tSIZE\tREPOSITORIES\tTAGS", rows)
	verb.Warn(w, warnings)
}

func (p Program) newProxyDelete() *cobra.Command {
	var consent verb.Consent
	cmd := &cobra.Command{
		Use: "delete PREFIX", Aliases: []string{"remove"}, Short: "Delete a pull-through cache; cached images are kept until you delete their repositories",
		Example: "  pontoon proxy delete hub", Args: p.Exactly(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			one, err := p.findProxy(cmd, args[0])
			if err != nil {
				return err
			}
			const rest = "its cached images are still served, but are no longer refreshed or evicted"
			var preview strings.Builder
			p.writeProxies(&preview, one)
			verb.Say(&preview, "would remove this proxy; %s", rest)
			if consent.Dry {
				return p.Show(one, func(w io.Writer) { fmt.Fprint(w, preview.String()) })
			}
			if !consent.Yes {
				if err := p.Confirm(cmd, preview.String()); err != nil {
					return err
				}
			}
			res, err := call(cmd, p, client.RemoveProxy, &adminv1.RemoveProxyRequest{Repositories: one.GetRepositories()})
			if err != nil {
				return err
			}
			return p.Show(res, func(w io.Writer) { verb.Say(w, "removed proxy %s; %s", one.GetRepositories(), rest) })
		},
	}
	consent.Flags(cmd)
	return cmd
}
