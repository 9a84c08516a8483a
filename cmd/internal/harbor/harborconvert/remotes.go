package harborconvert

import (
	"cmp"
	"context"
	"strconv"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/pontoon-registry/pontoon/cmd/internal/harbor"
	"github.com/pontoon-registry/pontoon/cmd/internal/harbor/doublestar"
	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

// convertRemotes sets source.remotes and source.caches. As in Harbor, only registry-wide admins can use the remotes.
func (p *part) convertRemotes(ctx context.Context) error {
	registries, err := p.Registries(ctx)
	p.remotes, p.caches = map[int64]string{}, map[int64]bool{}
	for _, registry := range registries {
		r, err := harbor.RemoteOf(registry.Name, registry.Type, registry.URL, registry.Credential.User)
		if err != nil {
			p.note(invalidRemote, registry.Name+": "+err.Error())
			continue
		}
		p.remotes[registry.ID] = r.Name
		if registry.Type == "harbor" {
			p.harbors = append(p.harbors, registry.ID)
		}
		spec := &adminv1.RemoteSpec{Url: r.URL, User: r.User, Ecr: r.ECR, Ca: registry.CA}
		p.settings = append(p.settings, &adminv1.Object{Name: r.Name, Spec: &adminv1.Object_Remote{Remote: spec}})
		if r.Name != registry.Name {
			p.note(renamed, "registry "+registry.Name+" is "+r.Name)
		}
		if r.User != "" {
			p.note(remotePassword, r.Name)
		}
		if r.ECR {
			p.note(ecrLogin, r.Name)
		}
		if registry.Insecure && strings.HasPrefix(r.URL, "https:") {
			p.note(verifiesTLS, "remote "+r.Name)
		}
	}
	for _, project := range p.projects {
		if p.remotes[project.RegistryID] != "" && len(p.caches) < maxCaches {
			p.caches[project.ID] = true
		}
	}
	return err
}

func (p *part) convertCache(ctx context.Context) error {
	name, filter := p.project.Name, p.project.Metadata["proxy_cache_filter_pattern"]
	allow, err := doublestar.Repositories("", filter)
	isRegexp := filter != "" && cmp.Or(p.project.Metadata["proxy_cache_filter_kind"], "doublestar") != "doublestar"
	if err != nil || isRegexp || !p.caches[p.project.ID] {
		p.note(invalidCache, strings.TrimSpace(name+" "+filter))
		return nil
	}
	spec := &adminv1.CacheSpec{
		Remote: p.remotes[p.project.RegistryID], Allow: allow, KeepRemovedTags: p.project.Has("proxy_cache_local_on_not_found"),
	}
	p.settings = append(p.settings, &adminv1.Object{Name: policy.ProjectPattern(name), Spec: &adminv1.Object_Cache{Cache: spec}})
	p.note(emptyCache, name)
	for _, key := range []string{"proxy_speed_kb", "max_upstream_conn"} {
		if limit, _ := strconv.Atoi(p.project.Metadata[key]); limit > 0 { // absent means no limit
			p.note(cacheSettings, name+": "+key)
		}
	}
	r, err := p.readRetention(ctx)
	spec.Keep = durationpb.New(0)
	rules := r.converted.GetRules()
	// Harbor gives a cache one rule for all images, which is converted to a keep rule and a delete rule.
	if len(rules) == 2 && rules[0].GetKeepPulled() > 0 && len(rules[0].GetExceptRepositories()) == 0 &&
		policy.Covers(rules[0].GetRepositories(), policy.ProjectPattern(name)) {
		spec.Keep = durationpb.New(time.Duration(rules[0].GetKeepPulled()))
	} else if len(rules) > 0 {
		p.note(cacheSettings, name+": retention")
	}
	return err
}
