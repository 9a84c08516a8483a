package admin

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/field"
	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// The defaults of a cache, which equal those of `pontoon cache create`.
const defaultTagTTL, defaultCacheKeep = 30 * time.Second, 7 * 24 * time.Hour

func cacheObjects() objectFeature {
	return objectFeature{
		kinds: map[metav1.ObjectKind]objectKind{metav1.ObjectKind_OBJECT_KIND_CACHE: cacheKind{}},
		stages: []objectStage{
			{orderSettings, writeCaches},
			deleteEach(orderRelease, metav1.ObjectKind_OBJECT_KIND_CACHE, func(name string) *metav1.Command {
				return &metav1.Command{Kind: &metav1.Command_RemoveProxy{RemoveProxy: &metav1.RemoveProxy{Repositories: name}}}
			}),
		},
	}
}

type cacheKind struct{}

// cacheRow converts a cache to its row, and fills in the defaults.
func cacheRow(o *adminv1.Object) *metav1.Proxy {
	s := o.GetCache()
	return &metav1.Proxy{
		Repositories:    o.GetName(),
		Remote:          s.GetRemote(),
		Upstream:        strings.Trim(s.GetUpstream(), "/"),
		Allow:           s.GetAllow(),
		Namespaces:      mapped(s.GetNamespaces(), strings.ToLower),
		Fresh:           int64(cmp.Or(s.GetFresh(), durationpb.New(defaultTagTTL)).AsDuration()),
		Keep:            int64(cmp.Or(s.GetKeep(), durationpb.New(defaultCacheKeep)).AsDuration()),
		Stale:           int64(s.GetStale().AsDuration()),
		MinAge:          int64(s.GetMinAge().AsDuration()),
		Size:            s.GetSize(),
		KeepRemovedTags: s.GetKeepRemovedTags(),
	}
}

func cacheSpec(row *metav1.Proxy) *adminv1.Object_Cache {
	span := func(n int64) *durationpb.Duration { return durationpb.New(time.Duration(n)) }
	s := &adminv1.CacheSpec{
		Remote:          row.GetRemote(),
		Upstream:        row.GetUpstream(),
		Allow:           row.GetAllow(),
		Namespaces:      row.GetNamespaces(),
		Fresh:           span(row.GetFresh()),
		Stale:           span(row.GetStale()),
		Keep:            span(row.GetKeep()),
		Size:            row.GetSize(),
		KeepRemovedTags: row.GetKeepRemovedTags(),
	}
	if row.GetMinAge() != 0 {
		s.MinAge = span(row.GetMinAge())
	}
	return &adminv1.Object_Cache{Cache: s}
}

func (cacheKind) normalize(o *adminv1.Object) error {
	row := cacheRow(o)
	if err := meta.CheckProxy(row); err != nil {
		if field.Of(err).Field == "repositories" {
			return asField("name", err)
		}
		return err
	}
	o.Spec = cacheSpec(row)
	return checkField("remote", checkRemoteName, row.GetRemote())
}

func (cacheKind) list(v *meta.View, _ string) (out []*adminv1.Object, _ error) {
	rows, err := v.Proxies().All()
	for _, row := range rows {
		if row.GetRemote() != "" { // otherwise it is defined in the configuration file
			out = append(out, &adminv1.Object{Name: row.GetRepositories(), Spec: cacheSpec(row)})
		}
	}
	return out, err
}

func (cacheKind) scope(_ *meta.View, o *adminv1.Object) objectScope {
	return objectScope{project: policy.CommonProject(o.GetName()), review: []string{o.GetName()}, change: []string{o.GetName()}}
}

func (cacheKind) uses(_ *meta.View, o *adminv1.Object) []objectRef {
	return []objectRef{{metav1.ObjectKind_OBJECT_KIND_REMOTE, o.GetCache().GetRemote()}}
}

// writeCaches changes the caches that give up a namespace first, so that others can take it.
func writeCaches(_ context.Context, p *objectPlan) error {
	changes := p.upserts(metav1.ObjectKind_OBJECT_KIND_CACHE)
	if len(changes) == 0 {
		return nil
	}
	rows, err := p.view.Proxies().All()
	if err != nil {
		return err
	}
	releases := func(c *objectChange) bool {
		return slices.ContainsFunc(c.stored.GetCache().GetNamespaces(), func(ns string) bool {
			return !slices.Contains(c.want.GetCache().GetNamespaces(), ns)
		})
	}
	for _, c := range slices.Concat(filter(changes, releases), filter(changes, func(c *objectChange) bool { return !releases(c) })) {
		set := &metav1.SetProxy{Proxy: cacheRow(c.want)}
		if i := slices.IndexFunc(rows, func(row *metav1.Proxy) bool { return row.GetRepositories() == c.name }); i >= 0 {
			set.Revision = rows[i].GetSet().GetIndex()
		}
		if err := p.checkRemoteExists(set.GetProxy().GetRemote(), policy.CommonProject(c.name)); err != nil {
			p.reject(c, conflictIf(p.usesRemoved(c), inField("remote", err)))
			continue
		}
		p.runOne(c, &metav1.Command{Kind: &metav1.Command_SetProxy{SetProxy: set}})
	}
	return nil
}
