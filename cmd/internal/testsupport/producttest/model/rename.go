package model

import (
	"cmp"
	"maps"
	"slices"
	"strings"
)

// The promises of admin/rename-repository.md.
const (
	AliasReserved Invariant = "an old name accepts no writes until its alias is deleted"
	AliasListed   Invariant = "an alias names its repository only to users who may pull it"
	RenamePreview Invariant = "the preview of a rename lists the permissions that change"
)

func renamesFeature() Feature {
	return Feature{
		Name: "renames", FirstSeed: 40_000,
		Kinds: []Kind{
			{Name: "rename", Weight: 6, Predict: rename, Generate: func(g *Gen) Op {
				used := keys(g.Site.Repos)
				return Op{
					User: pick(g, Operator, "ann", ""), From: prefer(g, used, Repos...), Repo: prefer(g, without(Repos, used), Repos...),
					Mode: prefer(g, []string{""}, "cancel"),
				}
			}},
			{Name: "make-room", Weight: 8, Workflow: func(g *Gen) {
				if len(g.Site.Repos) == len(Repos) {
					g.emit(Op{Kind: "delete-repo", User: Operator, Repo: pick(g, Repos[1:]...)})
				}
				g.some(100, "rename")
			}},
			{Name: "delete-alias", Weight: 5, Predict: deleteAlias, Generate: func(g *Gen) Op {
				return Op{Repo: prefer(g, keys(g.Site.Aliases), Repos...)}
			}},
			{Name: "list-aliases", Read: true, Predict: listAliases},
		},
		Probes: func(s *Site) (ops []Op) {
			for _, user := range s.users() {
				for _, alias := range keys(s.Aliases) {
					ops = append(ops, Op{Kind: "list-aliases", User: user}, Op{Kind: "list-tags", User: user, Repo: alias})
				}
			}
			return ops
		},
		SkipProbe: func(s *Site, op Op) bool { // the inventory of the new name must come first
			return len(s.leftovers[s.Aliases[op.Repo]]) > 0
		},
		Intercept:     interceptForAlias,
		DeleteProject: forgetFormerNames,
		CheckWrite: func(s *Site, p *Prediction, w Write) {
			s.checkNotAlias(p, w.Repo)
			if s.repo(w.Repo).Tags[w.Tag].Image != w.Image {
				s.checkInherited(p, w.User, w.Repo, w.Tag, w.Image)
			}
		},
		Written: func(s *Site, w Write) {
			for _, alias := range s.aliasesOf(w.Repo) {
				if w.Tag != "" && s.immutableAs("", w.Repo, alias, w.Tag) {
					s.Inherited[inheritedKey(w.Repo, w.Tag, alias)], s.Tombstones[alias+":"+w.Tag] = w.Image, w.Image
				}
			}
		},
	}
}

func inheritedKey(repo, tag, former string) string { return repo + ":" + tag + " " + former }

// resolve returns the repository that a pull by a name reads.
func (s *Site) resolve(name string) string {
	if target := s.Aliases[name]; target != "" {
		return target
	}
	return name
}

// requestBy records the name in a request until done is called, because the limit of a token may cover only an alias.
func (s *Site) requestBy(name string) (done func()) {
	outer := s.requested
	s.requested = cmp.Or(outer, name)
	return func() { s.requested = outer }
}

func (s *Site) aliasesOf(repo string) []string {
	return filter(keys(s.Aliases), func(alias string) bool { return s.Aliases[alias] == repo })
}

func (s *Site) aliasesIn(project string) []string {
	return filter(keys(s.Aliases), func(alias string) bool { return projectOf(alias) == project })
}

func (s *Site) checkNotAlias(p *Prediction, repo string) {
	if s.Aliases[repo] != "" {
		p.Refuse(AliasReserved, Refused)
	}
}

// checkInherited predicts an error if a tag that is immutable under a former name would get other content.
func (s *Site) checkInherited(p *Prediction, user, repo, tag, image string) {
	for _, former := range Repos {
		old := s.Inherited[inheritedKey(repo, tag, former)]
		if s.Aliases[former] == repo { // clients have seen the tags that a restore from a backup has lost
			old = cmp.Or(old, s.Tombstones[former+":"+tag])
		}
		if old != "" && old != image && s.immutableAs(user, repo, former, tag) {
			p.Refuse(TagProtection, Refused)
		}
	}
}

func interceptForAlias(s *Site, p *Prediction, op Op) bool {
	if op.Kind == "delete-project" && len(s.aliasesIn(op.Project)) > 0 {
		p.Refuse(AliasReserved, Refused)
	}
	if s.Aliases[op.Repo] == "" || op.Mode == "all" { // deleting the pins of others needs the new name
		return false
	}
	switch op.Kind {
	case "pull", "list-tags", "referrers", "get-layer", "pin", "unpin":
		defer s.requestBy(op.Repo)()
		op.Repo = s.resolve(op.Repo)
		*p = *s.world.predict(op)
		return true
	case "upload", "mount", "repair-layer", "delete-tag", "delete-manifest", "delete-repo", "restore-repo", "revoke":
		s.checkNotAlias(p, op.Repo)
	}
	return false
}

// rename renames From to Repo. Mode cancel tries to cancel the rename, which then has the outcome Unavailable.
// The values are the changes of permissions in the preview, as "USER +VERB" or "USER -VERB".
func rename(s *Site, p *Prediction, op Op) {
	from, to := op.From, op.Repo
	if !s.authorizeCall(p, op.User, "administer", from) || !s.authorize(p, op.User, "administer", to) {
		return
	}
	s.checkExists(p, from)
	s.checkNotAlias(p, from)
	if s.Repos[to] != nil || (s.Aliases[to] != "" && s.Aliases[to] != from) {
		p.Refuse(Absent, Refused)
	}
	if s.isCache(from) || s.isCache(to) {
		p.Refuse(CacheUnmixed, Refused)
	}
	s.checkNotFrozen(p, from, "")
	s.checkNotFrozen(p, to, "")
	s.checkRulesKept(p, op)
	s.checkMovedContent(p, op)
	s.expectPermissionChanges(p, from, to)
	if op.Mode == "cancel" {
		p.Tolerate(Unavailable)
	}
	p.Commit = func(Result) { s.move(from, to) }
}

// expectPermissionChanges predicts the preview for Users. The changes of a user whom no rule names are listed for everybody.
func (s *Site) expectPermissionChanges(p *Prediction, from, to string) {
	p.Expect(RenamePreview)
	for _, user := range Users {
		named := slices.ContainsFunc(slices.Collect(maps.Values(s.Rules)), func(r Rule) bool {
			return r.Subject == s.subject(user) && (match(r.Repos, from) || match(r.Repos, to))
		})
		for _, verb := range roles["admin"] {
			switch before, after := s.can(user, verb, from), s.can(user, verb, to); {
			case !named, before == after:
			case after:
				p.Expect(RenamePreview, user+" +"+verb)
			default:
				p.Expect(RenamePreview, user+" -"+verb)
			}
		}
	}
}

// checkRulesKept predicts an error if the repository would leave a rule that the user could not delete.
func (s *Site) checkRulesKept(p *Prediction, op Op) {
	escapes := func(pattern, owner string) bool {
		return match(pattern, op.From) && !match(pattern, op.Repo) && !s.can(op.User, "administer", owner)
	}
	denied := s.anyProtection(func(r Protection) bool { return escapes(r.Repos, r.Owner) })
	for key, rule := range s.Policies {
		denied = denied || escapes(rule.Repos, strings.TrimPrefix(projectOf(key)+"/**", "/"))
	}
	for _, key := range keys(s.Revocations) {
		if pattern, name, _ := strings.Cut(key, " "); escapes(pattern, s.Revocations[key]) {
			denied = denied || slices.Contains(SigningKeys, name) || s.repo(op.From).Manifests[name]
			p.Tolerate(Refused) // the image may be in the trash
		}
	}
	for _, rule := range s.Retention {
		denied = denied || (rule.RegistryWide && escapes(rule.Repos, "**"))
	}
	if m, pattern := s.Mirrors[projectOf(op.From)], projectOf(op.From)+"/**"; m != nil {
		denied = denied || escapes(pattern, pattern) || (m.Remote == Remote && escapes(pattern, "**"))
	}
	if denied {
		p.Refuse(OperatorSettings, Refused)
	}
}

// checkMovedContent adds the reasons for which the quota, tag protection and policies of the new name reject the content.
func (s *Site) checkMovedContent(p *Prediction, op Op) {
	from, to, r := op.From, op.Repo, s.repo(op.From)
	var writes []Write
	for _, image := range keys(r.Manifests) {
		s.touch("renames", from, image)
		writes = append(writes, Write{Repo: to, Image: image})
		for _, rule := range s.policyRules(to, "") {
			if rule.RefusePulls && r.standsAlone(image) {
				s.checkMovedImage(p, op, rule, image)
			}
		}
	}
	for _, tag := range keys(r.Tags) {
		image := r.Tags[tag].Image
		writes = append(writes, Write{Repo: to, Tag: tag, Image: image})
		s.checkMove(p, "", to, tag, image)
		s.checkInherited(p, "", to, tag, image)
		for _, rule := range s.policyRules(to, tag) {
			s.checkMovedImage(p, op, rule, image)
		}
	}
	switch {
	case len(writes) == 0 || projectOf(from) == projectOf(to):
	case s.usageUnknown(projectOf(to)):
		p.Tolerate(Refused)
	case s.exceedsQuota(writes...):
		p.Refuse(WithinQuota, Refused)
	}
}

// checkMovedImage evaluates a rule of the new name for an image.
func (s *Site) checkMovedImage(p *Prediction, op Op, rule PolicyRule, image string) {
	from, to, r := op.From, op.Repo, s.repo(op.From)
	c := s.evaluate(rule, to, image, keys(r.Manifests))
	if rule.Key != "" {
		c = max(c, s.evaluate(rule, from, image, keys(r.Manifests))) // the revocations of both names apply
	} else if s.scanBlocksTag(rule, to, image) {
		c = unmet
	}
	if match(rule.Repos, from) { // an existing violation does not block
		if c == unmet && s.gainsRevocation(from, to) {
			p.Tolerate(Refused) // unless a revocation causes it
		}
		switch s.evaluate(rule, from, image, keys(r.Manifests)) {
		case unmet:
			c = met
		case undecided:
			c = min(c, undecided)
		}
	}
	p.require(c, PolicyOnTag)
}

// standsAlone reports whether a manifest is an image that no tag or index names.
func (r *Repo) standsAlone(image string) bool {
	tagged := slices.ContainsFunc(keys(r.Tags), func(tag string) bool { return r.Tags[tag].Image == image })
	listed := slices.ContainsFunc(keys(r.Manifests), func(index string) bool { return slices.Contains(Images[index].Children, image) })
	return slices.Contains(Taggable, image) && !tagged && !listed
}

// gainsRevocation reports whether a revocation applies only under the new name.
func (s *Site) gainsRevocation(from, to string) bool {
	return slices.ContainsFunc(keys(s.Revocations), func(key string) bool {
		pattern, name, _ := strings.Cut(key, " ")
		return match(pattern, to) && !s.revoked([]string{name}, from)
	})
}

// move applies a rename.
func (s *Site) move(from, to string) {
	r := s.Repos[from]
	s.moveProtections(from, to)
	s.bringProtections(from, to)
	s.copyRevocations(maps.Clone(s.Revocations), from, to)
	s.LastNames[r.Origin] = to
	s.Repos[to] = r
	delete(s.Repos, from)
	for _, alias := range append(s.aliasesOf(from), from) {
		s.Aliases[alias] = to
	}
	delete(s.Aliases, to)
	for _, layer := range layers {
		old, moved := s.graces[to+" "+layer], s.graces[from+" "+layer]
		s.graces[to+" "+layer], s.graces[from+" "+layer] = grace{moved.must, max(old.may, moved.may), old.pushed || moved.pushed}, grace{}
	}
	for i, f := range r.History {
		gained := slices.ContainsFunc(s.policyRules(to, f.Tag), func(rule PolicyRule) bool { return !match(rule.Repos, from) })
		r.History[i].Unadmitted = f.Unadmitted || gained
	}
	for image := range r.Manifests {
		s.touch("renames", to, image)
	}
	if m := s.Mirrors[projectOf(from)]; m != nil { // the copies stay as they are
		for tag := range r.Tags {
			m.Queue[from+":"+tag] = Change{Renamed: true, Optional: true}
		}
	}
}

// moveProtections records the content of the tags that are immutable under a former name.
func (s *Site) moveProtections(from, to string) {
	for _, tag := range Tags {
		if image := s.Repos[from].Tags[tag].Image; image != "" {
			delete(s.Tombstones, to+":"+tag)
			if s.immutable("", from, tag) {
				s.Tombstones[from+":"+tag] = image
			}
		}
		for _, former := range without(Repos, []string{to}) {
			key, image := inheritedKey(to, tag, former), s.Inherited[inheritedKey(from, tag, former)]
			protected := s.immutableAs("", from, former, tag)
			if former == from {
				image, protected = s.Tombstones[from+":"+tag], s.immutable("", from, tag)
			}
			if s.Inherited[key] == "" && protected {
				s.Inherited[key] = image
			}
		}
	}
}

func deleteAlias(s *Site, p *Prediction, op Op) {
	if s.authorizeCall(p, op.User, "administer", op.Repo) && s.Aliases[op.Repo] == "" {
		p.Refuse(Absent, NotFound)
	}
	s.checkNotFrozen(p, op.Repo, "")
	p.Commit = func(Result) { delete(s.Aliases, op.Repo) }
}

// listAliases lists OLD=NEW, or OLD= if the new name is hidden.
func listAliases(s *Site, p *Prediction, op Op) {
	if !s.login(p, op.User) {
		return
	}
	p.Expect(AliasListed)
	for _, alias := range filter(keys(s.Aliases), func(alias string) bool { return s.can(op.User, "list", alias) }) {
		if target := s.Aliases[alias]; s.can(op.User, "pull", target) {
			p.Expect(AliasListed, alias+"="+target)
		} else {
			p.Expect(AliasListed, alias+"=")
		}
	}
	if len(p.values) == 0 {
		p.Tolerate(Refused) // for a user without the list permission
	}
}
