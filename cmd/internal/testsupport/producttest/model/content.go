package model

import (
	"slices"
	"strings"
)

// The promises of concepts/guarantees.md for pushes and pulls.
const (
	Durable     Invariant = "reads show exactly the acknowledged writes"
	Complete    Invariant = "an accepted manifest has everything that it references"
	Conditional Invariant = "a conditional push needs its condition"
	Absent      Invariant = "a request fails if its object is missing, or its name is taken"
)

func contentFeature() Feature {
	return Feature{
		Name: "content", Always: true,
		Kinds: []Kind{
			{Name: "push", Weight: 20, Predict: push, Generate: generatePush},
			{Name: "pull", Weight: 4, Read: true, Predict: pull, Generate: func(g *Gen) Op {
				op := pick(g, onTag, onTag, onImage)(g)
				op.Mode = pick(g, "", "head")
				return op
			}},
			{Name: "delete-tag", Weight: 4, Predict: removeTag, Generate: withMode(onTag, "", "", "api", "batch", "permanent")},
			{Name: "delete-manifest", Weight: 4, Predict: removeManifest, Generate: withMode(onImage, "", "api", "recursive", "permanent")},
			{Name: "delete-repo", Weight: 2, Predict: removeRepo, Generate: withMode(onRepo, "", "", "permanent")},
			{Name: "inventory", Read: true, Predict: inventory},
			{Name: "list-tags", Read: true, Predict: listTags},
			{Name: "referrers", Read: true, Predict: listReferrers},
			{Name: "catalog", Read: true, Predict: catalog},
			{Name: "search-packages", Read: true, Predict: searchPackages},
		},
		Probes: contentProbes,
	}
}

func onRepo(g *Gen) Op { return Op{Repo: g.repo()} }

func onTag(g *Gen) Op {
	repo := g.repo()
	return Op{Repo: repo, Tag: g.tag(repo)}
}

func onImage(g *Gen) Op {
	repo := g.repo()
	return Op{Repo: repo, Image: g.image(repo)}
}

func withMode(generate func(*Gen) Op, modes ...string) func(*Gen) Op {
	return func(g *Gen) Op {
		op := generate(g)
		op.Mode = pick(g, modes...)
		return op
	}
}

func generatePush(g *Gen) Op {
	op := Op{Repo: g.repo(), Tag: pick(g, Tags...), Image: pick(g, Taggable...)}
	switch g.IntN(12) {
	case 0, 1:
		op.Tag, op.Image = "", pick(g, "sbom-a", "sbom-ab", op.Image)
	case 2:
		op.Mode = "bare"
	case 3:
		op.Mode, op.From = "if", pick(g, "", g.image(op.Repo))
	}
	return op
}

func contentProbes(s *Site) (ops []Op) {
	for _, user := range s.users() {
		ops = append(ops, Op{Kind: "catalog", User: user})
	}
	for _, repo := range Repos {
		ops = append(ops, Op{Kind: "inventory", User: Operator, Repo: repo})
		for _, user := range Users {
			ops = append(ops, Op{Kind: "list-tags", User: user, Repo: repo})
		}
		for _, tag := range Tags {
			ops = append(ops, Op{Kind: "pull", User: Operator, Repo: repo, Tag: tag, Mode: "manifest"})
		}
		for _, image := range Taggable {
			ops = append(ops, Op{Kind: "pull", User: Operator, Repo: repo, Image: image, Mode: "manifest"})
		}
		for _, image := range []string{"a", "ab"} {
			ops = append(ops, Op{Kind: "referrers", User: Operator, Repo: repo, Image: image})
		}
	}
	return append(ops, packageProbes()...)
}

// Parts returns the requests that a client sends for op, which succeed or fail separately. It pushes platforms before their index, and
// a configuration, which creates the repository, before its image.
func (op Op) Parts() (parts []Op) {
	switch children := Images[op.Image].Children; {
	case op.Kind != "push":
	case len(children) == 0:
		parts = []Op{{Kind: "upload", Site: op.Site, User: op.User, Repo: op.Repo, Image: op.Image}}
	case op.Mode != "bare":
		for _, child := range children {
			parts = append(parts, Op{Kind: "push", Site: op.Site, User: op.User, Repo: op.Repo, Image: child}.Parts()...)
		}
	}
	return append(parts, op)
}

// repo returns a repository, or an empty one that is not stored.
func (s *Site) repo(name string) *Repo {
	if r := s.Repos[name]; r != nil {
		return r
	}
	return &Repo{
		Tags: map[string]Tag{}, Manifests: map[string]bool{}, Pushers: map[string]string{}, Pins: map[string]Pin{},
		Origin: name + " " + s.world.Now.String(),
	}
}

func (s *Site) reposOf(project string) []string {
	return filter(keys(s.Repos), func(repo string) bool { return projectOf(repo) == project })
}

func (r *Repo) tagsOf(image string) []string {
	return filter(keys(r.Tags), func(tag string) bool { return r.Tags[tag].Image == image })
}

func (r *Repo) referrers(image string) []string {
	return filter(keys(r.Manifests), func(m string) bool { return Images[m].Subject == image })
}

func (r *Repo) parents(image string) []string {
	return filter(keys(r.Manifests), func(m string) bool { return slices.Contains(Images[m].Children, image) })
}

// closure returns the parts of an image that the repository has: platforms, the image, and their referrers.
func (r *Repo) closure(image string) (parts []string) {
	for _, m := range withChildren(image) {
		if r.Manifests[m] {
			parts = append(append(parts, m), r.referrers(m)...)
		}
	}
	return parts
}

// push pushes Image, optionally with Tag. Mode bare omits layers and platforms. Mode if requires that the tag has the image From.
func push(s *Site, p *Prediction, op Op) {
	w := Write{Via: "content", User: op.User, Repo: op.Repo, Tag: op.Tag, Image: op.Image, With: Images[op.Image].Children}
	s.checkWrite(p, w)
	if !s.can(op.User, "push", op.Repo) {
		return
	}
	r := s.repo(op.Repo)
	if op.Mode == "if" && r.Tags[op.Tag].Image != op.From {
		p.Refuse(Conditional, Refused)
	}
	if len(without(w.With, keys(r.Manifests))) > 0 && (op.Mode == "bare" || len(p.failures) > 0) { // otherwise Parts has pushed them
		p.Refuse(Complete, NotFound)
	}
	if op.Mode == "bare" {
		for _, layer := range Images[op.Image].Layers {
			s.checkLayer(p, op.Repo, layer, Complete, NotFound)
		}
	} else {
		p.Attempt = func() { s.pushLayers(s.resolve(op.Repo), Images[op.Image].Layers) } // a HEAD by an alias renews gc.grace
	}
	p.Commit = func(Result) { s.write(w) }
}

// checkWrite adds all reasons to reject a write.
func (s *Site) checkWrite(p *Prediction, w Write) {
	if w.User != "" && !s.authorize(p, w.User, "push", w.Repo) {
		return
	}
	if w.User != "" && !s.canOnTag(w.User, "push", w.Repo, w.Tag) {
		p.Refuse(Permissions, Refused)
	}
	s.checkMove(p, w.User, w.Repo, w.Tag, w.Image)
	for _, f := range s.world.features {
		if f.CheckWrite != nil {
			f.CheckWrite(s, p, w)
		}
	}
}

func (w Write) images() []string { return append(slices.Clone(w.With), w.Image) }

func (s *Site) write(w Write) {
	r := s.repo(w.Repo)
	s.Repos[w.Repo] = r
	for _, image := range w.images() {
		switch pusher, known := w.pushers[image]; {
		case r.Manifests[image]:
		case w.Via != "trash":
			r.Pushers[image] = s.subject(w.User)
		case known:
			r.Pushers[image] = pusher
		}
		r.Manifests[image] = true
		s.touchAs(w.User, w.Via, w.Repo, image)
	}
	if w.Tag != "" {
		tag, exists := r.Tags[w.Tag]
		if tag.Image != w.Image {
			if exists {
				s.addFormer(r, w.Tag, tag.Image)
			}
			tag = Tag{Image: w.Image, Pushed: s.world.Now, By: s.subject(w.User)}
		}
		tag.Written, tag.Restored = s.world.Now, w.Via == "trash"
		tag.Copied = tag.Copied || w.Via != "content"
		r.Tags[w.Tag] = tag
		delete(s.Tombstones, w.Repo+":"+w.Tag)
	}
	for _, f := range s.world.features {
		if f.Written != nil {
			f.Written(s, w)
		}
	}
}

// touchAs is like touch, and also records the features that gave the user access.
func (s *Site) touchAs(user, feature, repo, image string) {
	s.touch(feature, repo, image)
	if user != "" && s.subject(user) != "user:"+Operator {
		s.touch("access", repo, image)
	}
	if s.account(strings.TrimPrefix(s.subject(user), "user:")) != nil {
		s.touch("users", repo, image)
	}
	if user != "" && user == s.Imported.Secret {
		s.touch("imported", repo, image)
	}
	if s.Secrets[user] != nil {
		s.touch("secrets", repo, image)
	}
}

// pull pulls Tag or Image with its platforms and layers. Mode head first resolves the tag, and Mode manifest reads only the manifest.
func pull(s *Site, p *Prediction, op Op) {
	if !s.authorize(p, op.User, "pull", op.Repo) {
		return
	}
	r, image := s.repo(op.Repo), op.Image
	if op.Tag != "" {
		image = r.Tags[op.Tag].Image
	}
	if !r.Manifests[image] {
		p.Refuse(Absent, NotFound)
		return
	}
	for _, f := range s.world.features {
		if f.CheckPull != nil {
			f.CheckPull(s, p, op, image)
		}
	}
	p.Expect(Durable, image)
	if op.Mode != "manifest" {
		p.Commit = func(Result) { s.touchAs(op.User, "content", op.Repo, image) }
	}
}

func (s *Site) checkExists(p *Prediction, repo string) {
	if s.Repos[repo] == nil {
		p.Refuse(Absent, NotFound)
	}
}

// inventory lists tags as TAG=IMAGE and manifests as @IMAGE.
func inventory(s *Site, p *Prediction, op Op) {
	s.checkExists(p, op.Repo)
	r := s.repo(op.Repo)
	p.Expect(Durable)
	for _, tag := range keys(r.Tags) {
		p.Expect(Durable, Reference(tag, r.Tags[tag].Image))
	}
	for _, image := range keys(r.Manifests) {
		p.Expect(Durable, Reference("", image))
	}
	for _, image := range s.leftovers[op.Repo] {
		p.Allow(Reference("", image))
	}
	p.Commit = func(result Result) {
		for _, image := range without(s.leftovers[op.Repo], keys(r.Manifests)) {
			if slices.Contains(result.Values, Reference("", image)) {
				s.write(Write{Via: "trash", Repo: op.Repo, Image: image})
			}
		}
		delete(s.leftovers, op.Repo)
	}
}

// Reference returns TAG=IMAGE, or @IMAGE without a tag.
func Reference(tag, image string) string {
	if tag == "" {
		return "@" + image
	}
	return tag + "=" + image
}

func listTags(s *Site, p *Prediction, op Op) {
	if s.authorize(p, op.User, "pull", op.Repo) {
		s.checkExists(p, op.Repo)
		p.Expect(Durable, keys(s.repo(op.Repo).Tags)...)
	}
}

func listReferrers(s *Site, p *Prediction, op Op) {
	if s.Repos[op.Repo] == nil {
		p.Tolerate(NotFound)
	}
	p.Expect(Durable, s.repo(op.Repo).referrers(op.Image)...)
}

func catalog(s *Site, p *Prediction, op Op) {
	if s.login(p, op.User) {
		p.Expect(Permissions, filter(keys(s.Repos), func(repo string) bool { return s.can(op.User, "list", repo) })...)
	}
	if !p.Refused() && len(p.values) == 0 {
		p.Tolerate(Refused) // for a user without the list permission
	}
}
