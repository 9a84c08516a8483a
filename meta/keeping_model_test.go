package meta

import (
	"cmp"
	"maps"
	"reflect"
	"slices"
	"strings"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// model is what a depot has promised. It watches tags and manifests come and go, judges whether the command may have done that,
// and works out windows and what must come back by itself: it reads no claim, hold or meter for that.
type model struct {
	// now does not count what a restore of the cluster skips.
	now       int64
	remembers bool
	// version is the command version of the cluster.
	version uint32
	// tidied is when no chore was left last.
	tidied int64
	// shelves are the repositories as they are, doomed as they were when their deletion began.
	shelves map[string]shelf
	doomed  map[Life]shelf
	values  []promised
	// had are the blobs of a manifest when it was live last.
	had map[inLife][]string
	// pins end then; touched is when a blob was last pushed to a repository or needed there.
	pins, touched map[inRepo]int64
	quotas        map[string]*metav1.Quota
	// frozen is when the freeze of a repository ends.
	frozen map[string]int64
	// used and held are the bytes of each project.
	used, held map[string]int64
}

type inLife struct {
	Life
	name string
}

type inRepo struct{ repository, name string }

// shelf is a repository at one moment; never changed.
type shelf struct {
	Life
	hidden, restoring bool
	tags              map[string]string
	written           map[string]uint64
	live              map[string]bool
	// A doomed one was deleted at this time and index; again, after a restore was given up.
	at    int64
	index uint64
	again bool
	// patience is from when on Tidy may go on with a doomed one; 0 is never.
	patience int64
}

// promised is a value that has ended.
type promised struct {
	inLife
	tag          string
	ended, since uint64
	until        int64
	// A collected one was ended by garbage collection.
	moved, collected bool
	// with are the manifests and tags that stood beside it: those that are attached to it must come back too.
	with map[string]bool
	// A released one must hold nothing. A vague one may until its end, and need not.
	released, vague bool
}

func newModel() model {
	return model{
		shelves: map[string]shelf{}, doomed: map[Life]shelf{}, had: map[inLife][]string{}, pins: map[inRepo]int64{}, touched: map[inRepo]int64{},
		quotas: map[string]*metav1.Quota{}, frozen: map[string]int64{},
	}
}

func (m model) clone() model {
	m.shelves, m.doomed, m.had, m.quotas = maps.Clone(m.shelves), maps.Clone(m.doomed), maps.Clone(m.had), maps.Clone(m.quotas)
	m.pins, m.touched, m.frozen, m.values = maps.Clone(m.pins), maps.Clone(m.touched), maps.Clone(m.frozen), slices.Clone(m.values)
	for i := range m.values {
		m.values[i].with = maps.Clone(m.values[i].with)
	}
	return m
}

// artifact is a manifest that a depot may push.
type artifact struct {
	name, subject             string
	blobs, optional, children []string
	large                     bool
}

const depotGrace = 600 * second

var (
	depotImages = []string{"@amd", "@arm", "@win", "@big", "@solo", "@two", "@three", "@nested"}
	depotBlobs  = []string{"@base", "@x86", "@v8", "@exe", "@foreign", "@own", "@spdx", "@key", "@big"}
	catalog     = newCatalog()
)

func newCatalog() map[Digest]artifact {
	f := strings.Fields
	all := []artifact{
		{name: "@amd", blobs: f("@base @x86")}, {name: "@arm", blobs: f("@base @v8")}, {name: "@win", blobs: f("@exe"), optional: f("@foreign")},
		{name: "@big", blobs: f("@base"), large: true}, {name: "@solo", blobs: f("@own")},
		{name: "@two", children: f("@amd @arm")}, {name: "@three", children: f("@amd @win @big")}, {name: "@nested", children: f("@two")},
	}
	for _, name := range depotImages {
		all = append(all, artifact{name: name + "-sbom", subject: name, blobs: f("@spdx")}, artifact{name: name + "-sbom-signed", subject: name + "-sbom"},
			artifact{name: name + "-cosign0", blobs: f("@key")}, artifact{name: name + "-cosign1", blobs: f("@key")})
	}
	out := map[Digest]artifact{}
	for _, a := range all {
		out[digestOfName(a.name)] = a
	}
	return out
}

func digestOfName(name string) Digest { return digestOf(strings.TrimPrefix(name, "@")) }

func artifactOf(name string) artifact { return catalog[digestOfName(name)] }

func sizeOf(blob string) int64 {
	i := slices.Index(depotBlobs, blob)
	return int64(8200*(i+1) + 1<<i)
}

// below says whether a manifest is top, or one of its platforms; with attached, or attached to one of these.
func below(top, name string, attached bool) bool {
	return top == name || attached && strings.HasPrefix(name, top+"-") ||
		slices.ContainsFunc(artifactOf(top).children, func(child string) bool { return below(child, name, attached) })
}

// windowOf is what newDepot has set.
func windowOf(repository, tag string) int64 {
	switch {
	case tag == "tmp":
		return 0
	case strings.HasPrefix(tag, "dev-"):
		return hour
	case repository == "q/a":
		return 2 * hour
	}
	return 3 * hour
}

// observe reads a repository, also a hidden one.
func (w *depot) observe(v *View, repository string) shelf {
	row := v.repository(repository)
	s := shelf{
		Life: Life{repository, row.GetCreated().GetIndex()}, hidden: row.GetDeleting(), restoring: row.GetRestoring(),
		tags: map[string]string{}, written: map[string]uint64{}, live: map[string]bool{},
	}
	v.scan(nameKey(nil, rangeTag, repository), nil, func(k, value []byte) bool {
		tag, row := string(k[len(repository)+2:len(k)-1]), &metav1.Tag{}
		v.decode(k, value, row)
		s.tags[tag], s.written[tag] = catalog[Digest(row.GetDigest())].name, row.GetRevision()
		return true
	})
	v.scan(nameKey(nil, rangeManifest, repository), nil, func(k, _ []byte) bool {
		d := Digest(k[len(repository)+2:])
		m := catalog[d]
		had := slices.Clone(m.blobs)
		for _, blob := range m.optional {
			if there, _ := v.IsReferenced(Link{digestOfName(blob), repository, d}); there {
				had = append(had, blob)
			}
		}
		if m.large {
			had = append(had, m.name)
		}
		s.live[m.name], w.had[inLife{s.Life, m.name}] = true, had
		return true
	})
	return s
}

// follow takes in a command that was accepted.
func (w *depot) follow(v *View, c *metav1.Command) {
	switch pin, mount, commit := c.GetSetPin(), c.GetMountBlob(), cmp.Or(c.GetCommitUpload(), c.GetPutManifest().GetUpload()); {
	case c.GetOpenUpload() != nil, c.GetForgetKeys() != nil, c.GetCondemnBlobs() != nil:
		return
	case commit != nil:
		w.stored[commit.GetKey()], w.touched[inRepo{commit.GetRepository(), w.names[Digest(commit.GetDigest()).String()]}] = true, w.now
	case mount != nil:
		w.touched[inRepo{mount.GetRepository(), w.names[Digest(mount.GetDigest()).String()]}] = w.now
	case pin != nil:
		w.pins[inRepo{pin.GetRepository(), catalog[Digest(pin.GetDigest())].name}] = w.now + pin.GetTtl()
	case c.GetRaiseVersion() != nil:
		w.version = c.GetRaiseVersion().GetVersion()
	case c.GetSetFreeze() != nil:
		w.frozen[c.GetSetFreeze().GetRepositories()] = w.now + c.GetSetFreeze().GetTtl()
	case c.GetSetQuota() != nil:
		w.quotas[c.GetSetQuota().GetProject()] = c.GetSetQuota().GetQuota()
	case c.GetTidy().GetProject() != "":
		w.evicted(v, c.GetTidy().GetProject())
	case c.GetEmptyTrash() != nil:
		w.emptied(c.GetEmptyTrash().GetValues()[0])
	}
	for _, repository := range depotRepositories {
		was, is := w.shelves[repository], w.observe(v, repository)
		for name := range was.live {
			for _, blob := range w.had[inLife{was.Life, name}] {
				w.touched[inRepo{repository, blob}] = w.now
			}
		}
		if deleting := was.hidden && !was.restoring; w.now < w.frozen[repository] && !deleting && !reflect.DeepEqual(was, is) {
			w.fail("%s is frozen, and has changed from %v to %v", repository, was, is)
		}
		w.shelves[repository] = is
		w.lives(c, was, is)
		w.asSeen(c, was)
		as := c
		if c.GetTidy() != nil && w.abandoned(was) {
			as = w.command("delete-repo repo=" + repository)
			w.seen["deletion ended by Tidy"]++
		}
		w.endedTags(as, was, is)
		w.droppedManifests(as, was, is)
	}
	w.meters(v, c)
	if bad := recentOff(v); bad != "" {
		w.fail("%s", bad)
	}
}

func (w *depot) lives(c *metav1.Command, was, is shelf) {
	switch {
	case c.GetDeleteRepository().GetRepository() == is.Repository && (!was.hidden || was.restoring):
		was.at, was.index, was.again = w.now, w.index, was.restoring
		w.doomed[was.Life] = was
	case c.GetRestoreContent().GetRepository() == is.Repository && c.GetRestoreContent().GetLife() != is.Created:
		w.checkRestoreIntoReused(c.GetRestoreContent(), was, is)
	case is.Created == w.index && slices.ContainsFunc(w.values, func(p promised) bool { return p.Repository == is.Repository }):
		w.seen["name taken anew"]++
	}
	if step, s := c.GetDeleteRepository(), w.doomed[was.Life]; step.GetRepository() == is.Repository && step.GetPatience() > 0 {
		s.patience = w.now + step.GetPatience()
		w.doomed[was.Life] = s
	}
}

// checkRestoreIntoReused checks an accepted restore from a deleted repository into a new repository with the same name.
func (w *depot) checkRestoreIntoReused(c *metav1.RestoreContent, was, is shelf) {
	from := Life{c.GetRepository(), c.GetLife()}
	if _, deleted := w.doomed[from]; w.version < versionOfSafeguards || !deleted || was.Created == 0 || was.hidden || was.Life != is.Life {
		w.fail("content of %s was restored into %s at version %d; hidden: %t", from, is.Life, w.version, was.hidden)
	}
	want := maps.Clone(was.live)
	for _, d := range c.GetManifests() {
		name := catalog[Digest(d)].name
		if want[name] = true; was.live[name] {
			continue
		}
		had, existed := w.had[inLife{from, name}]
		has := w.had[inLife{is.Life, name}]
		if !existed || slices.ContainsFunc(had, func(blob string) bool { return !slices.Contains(has, blob) }) {
			w.fail("%s has %v in %s; in %s it had %v, existed: %t", name, has, is.Life, from, had, existed)
		}
		w.seen["restored into a reused name"]++
	}
	tags := maps.Clone(was.tags)
	for _, tag := range c.GetTags() {
		tags[tag.GetTag()] = catalog[Digest(tag.GetDigest())].name
	}
	if !maps.Equal(is.live, want) || !maps.Equal(is.tags, tags) {
		w.fail("%s has %v and %v after a restore from %s, want %v and %v", is.Life, is.live, is.tags, from, want, tags)
	}
}

// abandoned says whether the deletion of a repository was cut long enough ago.
func (w *depot) abandoned(s shelf) bool {
	patience := w.doomed[s.Life].patience
	return s.hidden && !s.restoring && patience > 0 && patience <= w.now
}

// asSeen judges a deletion that says what its sender has seen.
func (w *depot) asSeen(c *metav1.Command, was shelf) {
	seen, aimed := cmp.Or(c.GetDeleteTag().GetSeen(), c.GetDeleteManifest().GetSeen()), targets(c, was)
	if seen == 0 || len(aimed) == 0 {
		return
	}
	w.seen["deleted as seen"]++
	for tag, name := range was.tags {
		if was.written[tag] > seen && (tag == c.GetDeleteTag().GetTag() || c.GetDeleteManifest() != nil && name == aimed[0]) {
			w.fail("%s:%s was written at %d, and went for a look at %d", was.Repository, tag, was.written[tag], seen)
		}
	}
}

// targets are the manifests that a command is aimed at in a repository.
func targets(c *metav1.Command, was shelf) (names []string) {
	switch was.Repository {
	case c.GetDeleteTag().GetRepository():
		return []string{was.tags[c.GetDeleteTag().GetTag()]}
	case c.GetDeleteManifest().GetRepository():
		return []string{catalog[Digest(c.GetDeleteManifest().GetDigest())].name}
	case c.GetDeleteUntagged().GetRepository():
		return []string{catalog[Digest(c.GetDeleteUntagged().GetDigests()[0])].name}
	case c.GetExpireTags().GetRepository():
		for _, tag := range c.GetExpireTags().GetTags() {
			names = append(names, was.tags[tag.GetTag()])
		}
	}
	return names
}

func (w *depot) forEver(c *metav1.Command) bool {
	return w.remembers && (c.GetDeleteTag().GetForEver() || c.GetDeleteManifest().GetForEver())
}

// mayEnd says whether a command may have ended the value of a tag.
func mayEnd(c *metav1.Command, tag string, was, is shelf) bool {
	names := func(all []*metav1.TagValue) bool {
		return slices.ContainsFunc(all, func(v *metav1.TagValue) bool { return v.GetTag() == tag && was.written[tag] <= v.GetRevision() })
	}
	if is.tags[tag] != "" {
		return slices.Contains(c.GetPutManifest().GetTags(), tag) || names(c.GetRestoreContent().GetTags()) || names(c.GetPromoteContent().GetTags())
	}
	subject := catalog[SubjectOfTag(tag)].name
	return c.GetDeleteRepository() != nil || c.GetDeleteTag().GetTag() == tag || names(c.GetExpireTags().GetTags()) ||
		c.GetDeleteManifest() != nil && slices.Contains(targets(c, was), was.tags[tag]) || was.live[subject] && !is.live[subject]
}

func (w *depot) endedTags(c *metav1.Command, was, is shelf) {
	for _, tag := range slices.Sorted(maps.Keys(was.tags)) {
		name := was.tags[tag]
		if is.tags[tag] == name {
			continue
		}
		p, aimed := w.promise(c, was, tag, name), slices.Contains(targets(c, was), name)
		p.moved, p.vague, p.released = is.tags[tag] != "", w.forEver(c), p.released || w.forEver(c) && aimed
		pinned := w.now < w.pins[inRepo{was.Repository, name}] || w.pinned(was, catalog[SubjectOfTag(tag)].name)
		if !mayEnd(c, tag, was, is) || pinned && !p.moved {
			w.fail("%s:%s has lost %s; pinned: %t", was.Repository, tag, name, pinned)
		}
		if w.values = append(w.values, p); w.forEver(c) && aimed {
			w.giveUp(was.Life, tag)
		}
	}
}

// pinned says whether a manifest is, or an index above it, or its subject.
func (w *depot) pinned(s shelf, name string) bool {
	for pin, until := range w.pins {
		if pin.repository == s.Repository && w.now < until && below(pin.name, name, false) {
			return true
		}
	}
	subject := artifactOf(name).subject
	return s.live[subject] && w.pinned(s, subject)
}

func (w *depot) droppedManifests(c *metav1.Command, was, is shelf) {
	for _, name := range slices.Sorted(maps.Keys(was.live)) {
		if is.live[name] {
			continue
		}
		aimed, all := slices.Contains(targets(c, was), name), c.GetDeleteRepository().GetRepository() == was.Repository
		whole := w.remembers && c.GetDeleteManifest().GetWhole()
		if whole && !aimed {
			w.seen["followed a whole image"]++
		}
		follows := (w.forEver(c) || whole || c.GetExpireTags() != nil) && !is.live[artifactOf(name).subject] &&
			slices.ContainsFunc(targets(c, was), func(top string) bool { return below(top, name, true) })
		if !all && !follows && (!aimed || c.GetDeleteTag() != nil) || w.pinned(was, name) {
			w.fail("%s has lost %s; pinned: %t", was.Repository, name, w.pinned(was, name))
		}
		p := w.promise(c, was, "", name)
		tagged := func(s shelf) bool { return slices.Contains(slices.Collect(maps.Values(s.tags)), name) }
		switch {
		case w.forEver(c):
			w.erased(p.inLife, aimed)
			p.vague, p.released = true, aimed
		case all:
			p.vague = tagged(w.doomed[was.Life]) || w.doomed[was.Life].again
		case (whole || c.GetExpireTags() != nil) && !tagged(was) && slices.ContainsFunc(w.values, func(v promised) bool {
			return v.inLife == p.inLife && SubjectOfTag(v.tag) != ""
		}): // an earlier signature is held for as long as this can be undone
		case artifactOf(name).subject == "" && (c.GetDeleteManifest() == nil || tagged(was) || !aimed):
			continue
		}
		w.values = append(w.values, p)
	}
}

func (w *depot) promise(c *metav1.Command, was shelf, tag, name string) promised {
	keep := windowOf(was.Repository, tag)
	p := promised{inLife: inLife{was.Life, name}, tag: tag, ended: w.index, until: w.now + keep, released: !w.remembers || keep == 0}
	if p.collected = c.GetDeleteUntagged() != nil; c.GetDeleteRepository() != nil {
		was = w.doomed[was.Life]
		p.until = was.at + windowOf(was.Repository, "")
		if p.released = !w.remembers || p.until <= w.now; tag == "" {
			p.since = was.index - 1
		}
	}
	p.with = maps.Clone(was.live)
	for tag := range was.tags {
		p.with[tag] = true
	}
	return p
}

// giveUp notes that somebody has removed a manifest or a tag for ever, which may be a signature.
func (w *depot) giveUp(l Life, name string) {
	for _, p := range w.values {
		if p.Life == l {
			delete(p.with, name)
		}
	}
	if s := w.doomed[l]; s.live != nil { // a deletion under way promises it no longer
		s.live, s.tags = maps.Clone(s.live), maps.Clone(s.tags)
		delete(s.live, name)
		if SubjectOfTag(name) != "" {
			s.tags["was "+name] = s.tags[name]
			delete(s.tags, name)
		}
		w.doomed[l] = s
	}
}

// erased notes that a manifest went for ever: because it was aimed at, or with the one that was.
func (w *depot) erased(m inLife, aimed bool) {
	w.seen["for ever"]++
	for i := range w.values {
		if p := &w.values[i]; p.inLife == m {
			if p.vague, p.released = true, p.released || aimed; aimed {
				w.giveUp(m.Life, p.tag)
			}
		} else if p.Life == m.Life && SubjectOfTag(p.tag) == digestOfName(m.name) { // its earlier signatures go too
			p.vague = true
		}
	}
	if aimed {
		w.giveUp(m.Life, m.name)
		w.giveUp(m.Life, m.name+"-signed")
	}
}

func (w *depot) emptied(key []byte) {
	for i, p := range w.values {
		if strings.HasPrefix(string(key), string(p.prefix())) {
			w.values[i].released = true
			w.giveUp(p.Life, cmp.Or(p.tag, p.name))
		}
	}
}

// evicted accepts that a project beyond its quota has lost the oldest values of moved tags, and what was attached
// to images that are gone.
func (w *depot) evicted(v *View, project string) {
	var spared bool
	var gone []int
	for i, p := range w.values {
		if !p.moved || p.released || ProjectOf(p.Repository) != project {
			continue
		}
		row, _ := rowOf(v, p)
		if spared = spared || row.Claims() && !w.keptAnyway(p); row.GetRelease() != metav1.Release_RELEASE_QUOTA {
			continue
		}
		if limit := w.quotas[project].GetHeld(); spared || limit == 0 || w.held[project] <= limit {
			w.fail("%v was evicted at %d of %d bytes; an older one stays: %t", p, w.held[project], limit, spared)
		}
		if s := w.shelves[p.Repository]; s.Life == p.Life && s.live[p.name] {
			w.fail("%v was evicted, and its image is there", p)
		}
		gone = append(gone, i)
	}
	for _, i := range gone {
		w.values[i].released = true
		w.seen["evicted"]++
	}
	for i, p := range w.values {
		if !p.collected || p.released || p.vague || p.until <= w.now {
			continue
		}
		if row, _ := rowOf(v, p); row.Claims() {
			continue
		}
		s, subject := w.shelves[p.Repository], cmp.Or(catalog[SubjectOfTag(p.tag)].name, artifactOf(p.name).subject)
		if s.Life == p.Life && s.live[subject] || slices.Contains(heldIn(v), inLife{p.Life, subject}) {
			w.fail("%v was evicted before %s", p, subject)
		}
		w.values[i].released = true
		w.seen["attachment evicted"]++
	}
}

// keptAnyway says whether the image of a moved value is there, or may be held for a deleted value or an index.
func (w *depot) keptAnyway(p promised) bool {
	s := w.shelves[p.Repository]
	return s.Life == p.Life && s.live[p.name] || slices.ContainsFunc(w.values, func(q promised) bool {
		return q.Life == p.Life && !q.released && w.tidied < q.until && below(q.name, p.name, false) && (!q.moved || q.name != p.name)
	})
}
