package harborconvert

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/cluster/schedule"
	"github.com/pontoon-registry/pontoon/cmd/internal/harbor"
	"github.com/pontoon-registry/pontoon/cmd/internal/harbor/doublestar"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

func (p *part) convertReplications(ctx context.Context) error {
	replications, err := p.Replications(ctx)
	byProject := map[string][]*adminv1.Object{}
	for _, r := range replications {
		rules, err := p.mirrorRules(r)
		if err != nil {
			p.note(invalidReplication, r.Name+": "+err.Error())
			continue
		}
		for i, rule := range rules {
			name := numbered(harbor.ObjectName(r.Name), i)
			project, _, _ := strings.Cut(rule.GetRepositories(), "/")
			if p.isCache(project) {
				p.note(invalidReplication, r.Name+": Pontoon does not replicate from or to the cache "+project)
				continue
			}
			if project == policy.Everything {
				p.note(allRepositories, "replication rule "+name)
			} else {
				name = project + "/" + name
				p.note(adminsReplicate, name)
			}
			spec := &adminv1.MirrorSpec{Rule: rule}
			if !r.Enabled {
				spec.Paused = new(true)
			}
			if rule.GetEvents() {
				p.note(firstRun, name)
			}
			if len(rule.GetTags()) == 0 || slices.Contains(rule.GetTags(), "*") {
				p.note(omitsUntagged, name)
			}
			if slices.Contains(p.harbors, r.Target.ID) {
				p.note(pushesToHarbor, name)
			}
			if rule.GetPull() && strings.Contains(rule.GetRepositories(), "*") {
				p.note(needsCatalog, name)
			}
			byProject[project] = append(byProject[project], &adminv1.Object{Name: name, Spec: &adminv1.Object_Mirror{Mirror: spec}})
		}
	}
	for project, objects := range byProject {
		limit := maxProjectAutomations
		if project == policy.Everything {
			limit = maxRegistryMirrors
		}
		p.settings = append(p.settings, p.withinLimit("replication rule", limit, objects)...)
	}
	return err
}

func (s *source) isCache(project string) bool {
	return slices.ContainsFunc(s.projects, func(p harbor.Project) bool { return p.Name == project && p.RegistryID != 0 })
}

// mirrorRules returns one rule for each alternative of the name filter. It fails rather than drop a filter.
func (p *part) mirrorRules(r harbor.Replication) (rules []*metav1.MirrorRule, err error) {
	base := &metav1.MirrorRule{
		Pull: r.Source.ID != 0, Remote: p.remotes[max(r.Source.ID, r.Target.ID)],
		Overwrite: metav1.Overwrite_OVERWRITE_NEVER, BytesPerSecond: max(r.Speed, 0) << 10,
	}
	if base.GetRemote() == "" {
		return nil, errors.New("its registry is not imported")
	}
	if r.Overwrite {
		base.Overwrite = metav1.Overwrite_OVERWRITE_ALWAYS
	}
	base.Events = r.Trigger.Type == "event_based" && !base.GetPull()
	base.Deletes = r.Delete && base.GetEvents()
	if r.Trigger.Type == "scheduled" {
		_, withoutSeconds, _ := strings.Cut(strings.TrimSpace(r.Trigger.Settings.Cron), " ")
		base.Schedule = strings.ReplaceAll(withoutSeconds, "?", "*")
		if _, err := schedule.Parse(base.GetSchedule()); err != nil {
			return nil, fmt.Errorf("schedule: %w", err)
		}
	}
	sources, err := p.convertFilters(r.Filters, base)
	if err != nil {
		return nil, err
	}
	for _, pattern := range sources {
		from, to, err := route(r, pattern)
		if err != nil {
			return nil, err
		}
		if from != pattern {
			p.note(flattened, r.Name)
		}
		rule := proto.CloneOf(base)
		rule.Repositories, rule.RemoteRepositories = from, to
		if rule.GetPull() {
			rule.Repositories, rule.RemoteRepositories = to, from
		}
		rules = append(rules, rule)
	}
	return rules, nil
}

// convertFilters sets the tags of a rule, and returns the patterns of its source repositories.
func (p *part) convertFilters(filters []harbor.Filter, rule *metav1.MirrorRule) (sources []string, err error) {
	sources = []string{policy.Everything}
	seen := map[string]bool{}
	for _, f := range filters {
		var value string
		isText := json.Unmarshal(f.Value, &value) == nil
		switch {
		case len(f.Value) == 0, string(f.Value) == "[]", isText && value == "":
			continue
		case seen[f.Type]:
			err = errors.New("only one filter of each type can be converted")
		case f.Type == "name" && isText:
			sources, err = doublestar.Repositories("", value)
		case f.Type == "tag" && isText && f.Decoration == "excludes":
			rule.ExceptTags, err = doublestar.Tags(value)
		case f.Type == "tag" && isText:
			rule.Tags, err = doublestar.Tags(value)
		case f.Type == "resource" && value == "artifact":
		case f.Type == "resource" && value == "image" && p.System.Minor() >= ignoresResourceFilter:
		default:
			err = errors.New("there is no such filter in Pontoon")
		}
		if err != nil {
			return nil, fmt.Errorf("the %s filter %s: %w", f.Type, f.Value, err)
		}
		seen[f.Type] = true
	}
	return sources, nil
}

// route returns the source and target patterns for Harbor's namespace and flattening. If all levels are flattened, it leaves out
// nested repositories, whose names would collide.
func route(r harbor.Replication, pattern string) (from, to string, err error) {
	if r.Namespace == "" {
		return pattern, pattern, nil
	}
	if err := meta.ParseRepository(path.Clean(r.Namespace)); err != nil {
		return "", "", fmt.Errorf("its namespace is invalid: %w", err)
	}
	parts := strings.Split(pattern, "/")
	last := len(parts) - 1
	levels := last
	if r.Flatten != nil && *r.Flatten >= 0 {
		levels = *r.Flatten
	} else if parts[last] == policy.Everything {
		parts[last] = "*"
	}
	from, to = path.Join(parts...), path.Join(r.Namespace, path.Join(parts[min(levels, last):]...))
	if _, err := policy.NewRename(from, to); err != nil || levels > last {
		return "", "", fmt.Errorf("%s cannot be flattened into %s: the replaced levels must have no wildcard", pattern, r.Namespace)
	}
	return from, to, nil
}
