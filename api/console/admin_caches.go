package console

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/pontoon-registry/pontoon/api/words"
	"github.com/pontoon-registry/pontoon/meta/policy"
	"github.com/pontoon-registry/pontoon/meta/units"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

// The initial values of a new cache, which equal the defaults of `pontoon cache create`.
const (
	defaultTagTTL    = 30 * time.Second
	defaultCacheKeep = 7 * 24 * time.Hour
)

func (c *Console) caches(v *visit, at place) (*page, error) {
	res, err := invoke(v, c.api.Proxy.ListProxies, &adminv1.ListProxiesRequest{})
	if err != nil {
		return nil, err
	}
	list := &table{Key: "tab.caches", Empty: "cache.none", Columns: []column{
		{Key: "look.repositories"},
		{Key: "cache.remote", Text: true},
		{Key: "cache.allow", Text: true, Wide: true},
		{Key: "cache.min_age", Wide: true},
		{Key: "cache.tags", Number: true, Wide: true},
		{Key: "act.state", Text: true},
	}}
	for _, p := range res.GetProxies() {
		name, minAge, state := p.GetRepositories(), p.GetMinAge().AsDuration(), badge(good, tr("act.state.active"))
		if p.GetTrouble() != "" {
			state = stacked{badge(bad, tr("cluster.feed_state.failing")), muted(english(p.GetTrouble()))}
		}
		fixed := at.readOnly() || p.GetRemote() == "" // configured by proxy.remoteurl
		list.addObject(objectRef{cacheKind, name}, name, []element{
			code(name), group{code(cmp.Or(p.GetRemote(), "proxy.remoteurl")), muted(plain(p.GetUpstream()))}, code(p.GetAllow()...),
			when(minAge > 0, duration(minAge)), number(p.GetFetchedTags()), state,
		},
			action{Key: "frame.button.edit", Href: at.link("edit", "name", name), Hidden: fixed},
			action{Key: "frame.button.remove", Href: at.link("remove", "name", name), Hidden: fixed})
	}
	hasMinAge := slices.ContainsFunc(res.GetProxies(), func(p *adminv1.Proxy) bool { return p.GetMinAge().AsDuration() > 0 })
	p := &page{Help: tr("cache.intro"), Body: []element{list}, Actions: []action{
		{Key: "cache.new", ID: "new-cache", Icon: "plus", Primary: true, Href: at.link("edit"), Hidden: at.readOnly()},
	}}
	if hasMinAge {
		p.Body = append(p.Body, c.waitingImages(v, at))
	}
	return p, nil
}

func (c *Console) waitingImages(v *visit, at place) element {
	res, err := invoke(v, c.api.MinAge.ListWaitingImages, &adminv1.ListWaitingImagesRequest{})
	list := &table{Key: "cache.waiting", Empty: "cache.waiting.none", Columns: []column{
		{Key: "look.repository"},
		{Key: "look.tags", Text: true},
		{Key: "act.digest", Wide: true},
		{Key: "cache.first_seen", Wide: true},
		{Key: "cache.until"},
	}}
	var shown []*adminv1.WaitingImage
	shown, list.Pager = pageOf(v, res.GetImages())
	for _, image := range shown {
		list.add(
			image.GetRepository()+"@"+shortDigest(image.GetDigest()),
			[]element{
				plain(image.GetRepository()),
				code(image.GetTags()...),
				shortened(image.GetDigest()),
				ago(image.GetFirstSeen()),
				ago(image.GetUntil()),
			},
			action{
				Key:    "cache.release",
				Href:   at.link("release", "repository", image.GetRepository(), "digest", image.GetDigest()),
				Hidden: at.readOnly(),
			},
		)
	}
	return section{
		Title: tr("cache.waiting"),
		Body:  []element{v.problem(err), when(res.GetTruncated(), note(warn, tr("cache.truncated"))), when(err == nil, list)},
	}
}

func (c *Console) imageRelease(v *visit, at place) (*page, error) {
	repository, digest := v.query("repository"), v.query("digest")
	return confirmation(v.text("cache.release.title"), &inputForm{ID: "release", Key: "cache.release", Cancel: at.URL, Do: func() error {
		req := &adminv1.ReleaseImageRequest{Repository: repository, Reference: digest}
		if _, err := invoke(v, c.api.MinAge.ReleaseImage, req); err != nil {
			return err
		}
		return v.done(at.URL, "cache.released", repository+"@"+shortDigest(digest))
	}}, paragraph(tr("cache.release.text", code(repository+"@"+digest)))), nil
}

// findCache returns nil if no cache has the pattern.
func (c *Console) findCache(v *visit, pattern string) (*adminv1.Proxy, error) {
	res, err := invoke(v, c.api.Proxy.ListProxies, &adminv1.ListProxiesRequest{})
	for _, p := range res.GetProxies() {
		if p.GetRepositories() == pattern {
			return p, nil
		}
	}
	return nil, err
}

func (c *Console) cacheForm(v *visit, at place) (*page, error) {
	name := v.query("name")
	old, err := c.findCache(v, name)
	switch {
	case err != nil:
		return nil, err
	case name != "" && old == nil:
		return v.gone(at.URL, name)
	}
	title, prefix := v.text("admin.edit", name), formFields{}
	if old == nil {
		title, prefix = v.text("cache.new"), formFields{{Name: "prefix", Key: "cache.prefix", Required: true}}
		old = &adminv1.Proxy{Fresh: durationpb.New(defaultTagTTL), Keep: durationpb.New(defaultCacheKeep)}
	}
	remotes, err := invoke(v, c.api.Remote.ListRemotes, &adminv1.ListRemotesRequest{})
	remote := formField{Name: "remote", Key: "cache.remote", Value: old.GetRemote(), Required: true} // a text field if there is no list
	for _, r := range remotes.GetRemotes() {
		remote.Kind, remote.Choices = selectField, append(remote.Choices, r.GetName())
	}
	return &page{Title: title, Object: objectRef{cacheKind, name}, Body: []element{
		v.problem(err), when(err == nil && len(remote.Choices) == 0, note(info, anchor(adminPath+"/remotes", tr("cache.no_remotes")))),
		&inputForm{
			ID: "save-cache", Key: "frame.button.save", Cancel: at.URL, Seen: fingerprint(old.GetRevision()),
			Fields: append(prefix, remote,
				formField{Name: "upstream", Key: "cache.upstream", Value: old.GetUpstream()},
				formField{Name: "allow", Key: "cache.allow", Value: strings.Join(old.GetAllow(), ", "), Required: true},
				formField{Name: "tag_ttl", Key: "cache.tag_ttl", Value: durationValue(old.GetFresh().AsDuration())},
				formField{Name: "keep", Key: "cache.keep", Value: durationValue(old.GetKeep().AsDuration())},
				formField{Name: "min_age", Key: "cache.min_age", Value: durationValue(old.GetMinAge().AsDuration())}),
			More: formFields{
				{Name: "size", Key: "cache.size", Value: sizeValue(old.GetSize())},
				{Name: "max_stale", Key: "cache.max_stale", Value: durationValue(old.GetStale().AsDuration())},
				{Name: "namespaces", Key: "cache.namespaces", Value: strings.Join(old.GetNamespaces(), ", ")},
				{Name: "keep_removed", Key: "cache.keep_removed", Kind: checkField, Value: checked(old.GetKeepRemovedTags())},
			},
			Do: func() error { return c.saveCache(v, at, old) },
		},
	}}, nil
}

func (c *Console) saveCache(v *visit, at place, old *adminv1.Proxy) (err error) {
	p := &adminv1.Proxy{
		Repositories:    old.GetRepositories(),
		Revision:        old.GetRevision(),
		Remote:          v.form("remote"),
		Upstream:        strings.Trim(v.form("upstream"), "/"),
		Allow:           v.formList("allow"),
		Namespaces:      splitList(strings.ToLower(v.form("namespaces"))),
		KeepRemovedTags: v.form("keep_removed") != "",
	}
	if prefix := v.form("prefix"); p.Repositories == "" {
		p.Repositories = prefix
		if prefix != policy.Everything {
			p.Repositories = strings.TrimSuffix(strings.TrimSuffix(prefix, "/**"), "/") + "/**"
		}
	}
	if p.Size, err = v.formSize("size"); err != nil {
		return err
	}
	durations := map[string]**durationpb.Duration{"tag_ttl": &p.Fresh, "max_stale": &p.Stale, "keep": &p.Keep, "min_age": &p.MinAge}
	for name, into := range durations {
		d, err := v.formDuration(name)
		if err != nil {
			return err
		}
		*into = durationpb.New(d)
	}
	if _, err := invoke(v, c.api.Proxy.SetProxy, &adminv1.SetProxyRequest{Proxy: p}); err != nil {
		return err
	}
	minutes := cmp.Or(
		units.MinutesWarning(v.form("keep")),
		units.MinutesWarning(v.form("max_stale")),
		units.MinutesWarning(v.form("min_age")),
	)
	return v.doneWith(at.URL, []string{minutes}, "admin.saved", p.GetRepositories())
}

func (c *Console) cacheRemoval(v *visit, at place) (*page, error) {
	name := v.query("name")
	old, err := c.findCache(v, name)
	if err != nil {
		return nil, err
	}
	if old == nil {
		return v.gone(at.URL, name)
	}
	return confirmation(v.text("admin.remove", name), &inputForm{
		ID: "remove", Key: "frame.button.remove", Cancel: at.URL, Seen: fingerprint(old.GetRevision()),
		Do: func() error {
			if _, err := invoke(v, c.api.Proxy.RemoveProxy, &adminv1.RemoveProxyRequest{Repositories: name}); err != nil {
				return err
			}
			return v.done(at.URL, "admin.removed", name)
		},
	}, paragraph(tr("cache.remove.text")), warnings(words.CacheRemovalWarnings(old))).about(cacheKind, name), nil
}
