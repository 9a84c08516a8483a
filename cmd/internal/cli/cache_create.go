package cli

import (
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/pontoon-registry/pontoon/cmd/config"
	"github.com/pontoon-registry/pontoon/cmd/internal/objectfile"
	"github.com/pontoon-registry/pontoon/meta/units"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

// proxyFlags holds the flags of `proxy create` and `proxy update`.
type proxyFlags struct {
	remote, upstream, tagTTL, maxStale, keep, size, minAge string
	keepRemovedTags, takeOver                              bool
	allow, namespaces                                      []string
}

// addTo adds the flags to cmd. The current values of the fields become the defaults.
func (pf *proxyFlags) addTo(cmd *cobra.Command) {
	f := cmd.Flags()
	f.StringVar(&pf.remote, "remote", "", "the `NAME` of the upstream remote, from pontoon remote list")
	f.StringVar(&pf.upstream, "upstream", "", "the upstream `PATH` that replaces the local prefix, such as library")
	f.StringSliceVar(&pf.allow, "allow", nil,
		"allow upstream repositories that match this `PATTERN`; '**' allows all that the remote can read")
	f.StringSliceVar(&pf.namespaces, "ns", nil, "serve containerd's mirror requests for this `REGISTRY`, such as docker.io")
	f.StringVar(&pf.tagTTL, "tag-ttl", pf.tagTTL,
		"serve a cached tag for this `DURATION` before checking the upstream again; 0 checks on every pull")
	flagAlias(cmd, "fresh", "tag-ttl")
	f.StringVar(&pf.maxStale, "max-stale", pf.maxStale,
		"if the upstream fails, serve a tag for up to this `DURATION` after its last successful check; 0 means no limit")
	flagAlias(cmd, "stale", "max-stale")
	f.StringVar(&pf.keep, "keep", pf.keep, "keep an image for this `DURATION` after its last pull; 0 keeps it indefinitely")
	f.StringVar(&pf.size, "size", pf.size, "above this `SIZE`, evict the least recently pulled images; 0 means no limit")
	f.StringVar(&pf.minAge, "min-age", "",
		"serve a new upstream image only this `DURATION` after the cache first saw it, such as 3d; 0 means no wait")
	f.BoolVar(&pf.keepRemovedTags, "keep-removed-tags", false, "keep serving a cached tag after the upstream has removed it")
	cmd.PreRunE = nonEmptyFlags("remote", "allow", "tag-ttl", "max-stale", "keep", "size", "min-age")
}

// applyTo copies the flags that have a value to p. An empty --upstream or --ns clears that setting.
func (pf *proxyFlags) applyTo(cmd *cobra.Command, p *adminv1.Proxy) error {
	f := cmd.Flags()
	if f.Changed("remote") {
		p.Remote = pf.remote
	}
	if f.Changed("upstream") {
		p.Upstream = strings.Trim(pf.upstream, "/")
	}
	if f.Changed("allow") {
		p.Allow = cleanList(pf.allow, strings.TrimSpace)
	}
	if !objectfile.CanMatchUpstream(p.GetAllow(), p.GetUpstream()) {
		return fmt.Errorf("--allow matches no repository: use patterns of upstream names, which all start with %s/, such as '%[1]s/**'",
			p.GetUpstream())
	}
	if f.Changed("ns") {
		p.Namespaces = cleanList(pf.namespaces, func(s string) string { return strings.ToLower(strings.TrimSpace(s)) })
	}
	if f.Changed("keep-removed-tags") {
		p.KeepRemovedTags = pf.keepRemovedTags
	}
	for _, entry := range []struct {
		flag, text string
		into       **durationpb.Duration
	}{
		{"tag-ttl", pf.tagTTL, &p.Fresh},
		{"max-stale", pf.maxStale, &p.Stale},
		{"keep", pf.keep, &p.Keep},
		{"min-age", pf.minAge, &p.MinAge},
	} {
		if entry.text == "" {
			continue
		}
		d, err := config.ParseDuration(entry.text)
		if err != nil {
			return fmt.Errorf("--%s: got %q, expected a duration such as 30s, 12h or 7d, or 0", entry.flag, entry.text)
		}
		*entry.into = durationpb.New(d)
	}
	warnIfMinutes(cmd.ErrOrStderr(), "keep", pf.keep)
	warnIfMinutes(cmd.ErrOrStderr(), "max-stale", pf.maxStale)
	warnIfMinutes(cmd.ErrOrStderr(), "min-age", pf.minAge)
	if pf.size != "" {
		var ok bool
		if p.Size, ok = units.ParseBytes(pf.size); !ok || (p.GetSize() != 0 && p.GetSize() < 1<<20) {
			return fmt.Errorf("--size: got %q, expected a size of at least 1MiB, such as 500GiB, or 0", pf.size)
		}
	}
	return nil
}

func cleanList(given []string, clean func(string) string) (out []string) {
	for _, word := range given {
		word = clean(word)
		if word != "" {
			out = append(out, word)
		}
	}
	return out
}

func newCacheCreate(a *app) *cobra.Command {
	flags := &proxyFlags{tagTTL: "30s", keep: "7d"}
	cmd := &cobra.Command{
		Use:     "create PREFIX --remote NAME --allow PATTERN",
		Aliases: []string{"add"},
		Short:   "Create a pull-through cache of a remote registry",
		Long: "Create a pull-through cache for the repositories under PREFIX ('**' means all repositories). " +
			"These repositories reject pushes.\n" +
			"Anyone who may pull from them can read every upstream repository that --allow matches, using the remote's credentials.",
		Example: "  pontoon cache create hub --remote hub --allow 'library/*' --ns docker.io\n" +
			"  pontoon cache create team/vendor --remote team/vendor --upstream releases --allow 'releases/**' --size 200GiB",
		Args: exactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if flags.remote == "" || len(flags.allow) == 0 {
				return usageErrorf(cmd, "--remote and --allow are required; "+
					"--allow lists the upstream repositories to cache, or '**' for all that the remote can read")
			}
			return a.saveProxy(cmd, flags, &adminv1.Proxy{Repositories: objectfile.CachePattern(args[0])})
		},
	}
	flags.addTo(cmd)
	return cmd
}

func (a *app) saveProxy(cmd *cobra.Command, flags *proxyFlags, entry *adminv1.Proxy) error {
	if err := flags.applyTo(cmd, entry); err != nil {
		return usageErrorf(cmd, "%v", err)
	}
	if entry.GetMinAge().AsDuration() == 0 {
		entry.MinAge = nil // the default, which every release supports
	}
	res, err := call(cmd.Context(), a, proxyService, proxyClient.SetProxy, &adminv1.SetProxyRequest{Proxy: entry, TakeOver: flags.takeOver})
	if err != nil {
		return err
	}
	return a.show(res, func(flags io.Writer) { a.writeProxies(flags, entry) })
}
