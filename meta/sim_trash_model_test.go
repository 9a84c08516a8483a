package meta

import (
	"cmp"
	"maps"
	"reflect"
	"slices"
	"strings"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// model is the expected state of a trashSim. It observes how tags and manifests change, and checks that the command was
// allowed to change them. It computes trash windows and what must be restorable by itself, without reading claims, holds
// or meters.
type model struct {
	// now excludes the time that a restore of the cluster skips.
	now        int64
	hasHistory bool
	// version is the command version of the cluster.
	version uint32
	// tidied is the last time at which no cleanup task was pending.
	tidied int64
	// repos are the current repositories. deleted holds deleted ones as they were when their deletion began.
	repos   map[string]repoState
	deleted map[Life]repoState
	values  []endedValue
	// had holds the blobs that a manifest had when it was last live.
	had map[inLife][]string
	// pins holds the end of each pin. touched is when a blob was last pushed to a repository or needed there.
	pins, touched map[inRepo]int64
	quotas        map[string]*metav1.Quota
	// frozen holds the end of each repository's freeze.
	frozen map[string]int64
	// doubled holds the time until which a freeze may double each project's trash limit.
	doubled map[string]int64
	// used and held are the live bytes and the trash of each project.
	used, held map[string]int64
}

type inLife struct {
	Life
	name string
}

type inRepo struct{ repository, name string }

// repoState is an immutable snapshot of a repository.
type repoState struct {
	Life
	hidden, restoring bool
	tags              map[string]string
	written           map[string]uint64
	live              map[string]bool
	// at and index say when a deleted repository was deleted. again means that it was deleted during a restore.
	at    int64
	index uint64
	again bool
	// resumeAt is when Tidy may continue the deletion. 0 means never.
	resumeAt int64
}

// endedValue is a former value of a tag, or a deleted manifest.
type endedValue struct {
	inLife
	tag          string
	ended, since uint64
	until        int64
	// frozenUntil is how long a freeze may keep the value after its window.
	frozenUntil int64
	// collected means that garbage collection ended the value.
	moved, collected bool
	// with holds the manifests and tags that existed beside the value. Those attached to it must be restored with it.
	with map[string]bool
	// A released value must keep nothing in the trash. An uncertain value may do so until its window ends, but need not.
	released, uncertain bool
}

func newModel() model {
	return model{
		repos: map[string]repoState{}, deleted: map[Life]repoState{}, had: map[inLife][]string{}, pins: map[inRepo]int64{}, touched: map[inRepo]int64{},
		quotas: map[string]*metav1.Quota{}, frozen: map[string]int64{}, doubled: map[string]int64{},
	}
}

func (m model) clone() model {
	m.repos, m.deleted, m.had, m.quotas = maps.Clone(m.repos), maps.Clone(m.deleted), maps.Clone(m.had), maps.Clone(m.quotas)
	m.doubled = maps.Clone(m.doubled)
	m.pins, m.touched, m.frozen, m.values = maps.Clone(m.pins), maps.Clone(m.touched), maps.Clone(m.frozen), slices.Clone(m.values)
	for i := range m.values {
		m.values[i].with = maps.Clone(m.values[i].with)
	}
	return m
}

// artifact is a manifest that the simulation may push.
type artifact struct {
	name, subject             string
	blobs, optional, children []string
	large                     bool
}

const simGrace = 600 * second

var (
	simImages = []string{"@amd", "@arm", "@win", "@big", "@solo", "@two", "@three", "@nested"}
	simBlobs  = []string{"@base", "@x86", "@v8", "@exe", "@foreign", "@own", "@spdx", "@key", "@big"}
	catalog   = newCatalog()
)

func newCatalog() map[Digest]artifact {
	f := strings.Fields
	all := []artifact{
		{name: "@amd", blobs: f("@base @x86")}, {name: "@arm", blobs: f("@base @v8")}, {name: "@win", blobs: f("@exe"), optional: f("@foreign")},
		{name: "@big", blobs: f("@base"), large: true}, {name: "@solo", blobs: f("@own")},
		{name: "@two", children: f("@amd @arm")}, {name: "@three", children: f("@amd @win @big")}, {name: "@nested", children: f("@two")},
	}
	for _, name := range simImages {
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
	i := slices.Index(simBlobs, blob)
	return int64(8200*(i+1) + 1<<i)
}

// below reports whether a manifest is top or one of its platforms or, if attached is true, an attachment of these.
func below(top, name string, attached bool) bool {
	return top == name || attached && strings.HasPrefix(name, top+"-") ||
		slices.ContainsFunc(artifactOf(top).children, func(child string) bool { return below(child, name, attached) })
}

// windowOf returns the trash window that newTrashSim configures.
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

// observe reads a repository, even a hidden one.
func (w *trashSim) observe(v *View, repository string) repoState {
	row := v.repository(repository)
	s := repoState{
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

// updateModel updates the model with an accepted command, and checks the command's effects.
func (w *trashSim) updateModel(v *View, c *metav1.Command) {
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
		w.checkEvictions(v, c.GetTidy().GetProject())
	case c.GetEmptyTrash() != nil:
		w.emptied(c.GetEmptyTrash().GetValues()[0])
	}
	for _, repository := range simRepositories {
		was, is := w.repos[repository], w.observe(v, repository)
		for name := range was.live {
			for _, blob := range w.had[inLife{was.Life, name}] {
				w.touched[inRepo{repository, blob}] = w.now
			}
		}
		if deleting := was.hidden && !was.restoring; w.now < w.frozen[repository] && !deleting && !reflect.DeepEqual(was, is) {
			w.fail("%s is frozen, and has changed from %v to %v", repository, was, is)
		}
		w.repos[repository] = is
		w.trackLives(c, was, is)
		w.checkSeenPrecondition(c, was)
		as := c
		if c.GetTidy() != nil && w.abandoned(was) {
			as = w.command("delete-repo repo=" + repository)
			w.seen["deletion ended by Tidy"]++
		}
		w.endedTags(as, was, is)
		w.droppedManifests(as, was, is)
	}
	for repository, end := range w.frozen {
		if w.tidied < end || c.GetSetFreeze().GetRepositories() == repository {
			w.doubled[ProjectOf(repository)] = w.now + trashAfterFreeze
		}
	}
	for i, p := range w.values {
		if w.tidied < w.frozen[p.Repository] || c.GetSetFreeze().GetRepositories() == p.Repository {
			w.values[i].frozenUntil = w.now + trashAfterFreeze
		}
	}
	w.checkMeters(v, c)
	if bad := checkTimeIndex(v); bad != "" {
		w.fail("%s", bad)
	}
}

func (w *trashSim) trackLives(c *metav1.Command, was, is repoState) {
	switch {
	case c.GetDeleteRepository().GetRepository() == is.Repository && (!was.hidden || was.restoring):
		was.at, was.index, was.again = w.now, w.index, was.restoring
		w.deleted[was.Life] = was
	case c.GetRestoreContent().GetRepository() == is.Repository && c.GetRestoreContent().GetLife() != is.Created:
		w.checkRestoreIntoReused(c.GetRestoreContent(), was, is)
	case is.Created == w.index && slices.ContainsFunc(w.values, func(p endedValue) bool { return p.Repository == is.Repository }):
		w.seen["name taken anew"]++
	}
	if step, s := c.GetDeleteRepository(), w.deleted[was.Life]; step.GetRepository() == is.Repository && step.GetPatience() > 0 {
		s.resumeAt = w.now + step.GetPatience()
		w.deleted[was.Life] = s
	}
}

// checkRestoreIntoReused checks an accepted restore from a deleted repository into a new repository with the same name.
func (w *trashSim) checkRestoreIntoReused(c *metav1.RestoreContent, was, is repoState) {
	from := Life{c.GetRepository(), c.GetLife()}
	if _, deleted := w.deleted[from]; w.version < version10 || !deleted || was.Created == 0 || was.hidden || was.Life != is.Life {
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

// abandoned reports whether a repository's deletion was interrupted long enough ago for Tidy to continue it.
func (w *trashSim) abandoned(s repoState) bool {
	resumeAt := w.deleted[s.Life].resumeAt
	return s.hidden && !s.restoring && resumeAt > 0 && resumeAt <= w.now
}

// checkSeenPrecondition checks a deletion that has a preview precondition.
func (w *trashSim) checkSeenPrecondition(c *metav1.Command, was repoState) {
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

// targets returns the manifests that a command addresses directly in a repository.
func targets(c *metav1.Command, was repoState) (names []string) {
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

func (w *trashSim) isPermanent(c *metav1.Command) bool {
	return w.hasHistory && (c.GetDeleteTag().GetForEver() || c.GetDeleteManifest().GetForEver())
}

// mayEnd reports whether a command is allowed to have moved or deleted a tag.
func mayEnd(c *metav1.Command, tag string, was, is repoState) bool {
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

func (w *trashSim) endedTags(c *metav1.Command, was, is repoState) {
	for _, tag := range slices.Sorted(maps.Keys(was.tags)) {
		name := was.tags[tag]
		if is.tags[tag] == name {
			continue
		}
		p, aimed := w.newEndedValue(c, was, tag, name), slices.Contains(targets(c, was), name)
		p.moved, p.uncertain, p.released = is.tags[tag] != "", w.isPermanent(c), p.released || w.isPermanent(c) && aimed
		pinned := w.now < w.pins[inRepo{was.Repository, name}] || w.pinned(was, catalog[SubjectOfTag(tag)].name)
		if !mayEnd(c, tag, was, is) || pinned && !p.moved {
			w.fail("%s:%s has lost %s; pinned: %t", was.Repository, tag, name, pinned)
		}
		if w.values = append(w.values, p); w.isPermanent(c) && aimed {
			w.giveUp(was.Life, tag)
		}
	}
}

// pinned reports whether a manifest, an enclosing index or its subject is pinned.
func (w *trashSim) pinned(s repoState, name string) bool {
	for pin, until := range w.pins {
		if pin.repository == s.Repository && w.now < until && below(pin.name, name, false) {
			return true
		}
	}
	subject := artifactOf(name).subject
	return s.live[subject] && w.pinned(s, subject)
}

func (w *trashSim) droppedManifests(c *metav1.Command, was, is repoState) {
	for _, name := range slices.Sorted(maps.Keys(was.live)) {
		if is.live[name] {
			continue
		}
		aimed, all := slices.Contains(targets(c, was), name), c.GetDeleteRepository().GetRepository() == was.Repository
		whole := w.hasHistory && c.GetDeleteManifest().GetWhole()
		if whole && !aimed {
			w.seen["followed a whole image"]++
		}
		follows := (w.isPermanent(c) || whole || c.GetExpireTags() != nil) && !is.live[artifactOf(name).subject] &&
			slices.ContainsFunc(targets(c, was), func(top string) bool { return below(top, name, true) })
		if !all && !follows && (!aimed || c.GetDeleteTag() != nil) || w.pinned(was, name) {
			w.fail("%s has lost %s; pinned: %t", was.Repository, name, w.pinned(was, name))
		}
		p := w.newEndedValue(c, was, "", name)
		tagged := func(s repoState) bool { return slices.Contains(slices.Collect(maps.Values(s.tags)), name) }
		switch {
		case w.isPermanent(c):
			w.erased(p.inLife, aimed)
			p.uncertain, p.released = true, aimed
		case all:
			p.uncertain = tagged(w.deleted[was.Life]) || w.deleted[was.Life].again
		case (whole || c.GetExpireTags() != nil) && !tagged(was) && slices.ContainsFunc(w.values, func(v endedValue) bool {
			return v.inLife == p.inLife && SubjectOfTag(v.tag) != ""
		}): // a former signature stays in the trash for as long as this deletion can be undone
		case p.collected && artifactOf(name).subject == "" && w.trashesCollected():
			keep, exact := w.formerWindow(p.inLife)
			p.until, p.released, p.uncertain = w.now+keep, keep == 0, !exact
		case artifactOf(name).subject == "" && (c.GetDeleteManifest() == nil || tagged(was) || !aimed):
			continue
		}
		w.values = append(w.values, p)
	}
}

func (w *trashSim) trashesCollected() bool {
	v := w.state.View()
	defer v.Close()
	return v.system.GetVersion() >= version12
}

// formerWindow returns the longest window of the tags in a manifest's history, or that of the repository if there are none.
// It is only an upper limit for the platform of a deleted index, and if a tag was emptied from the trash.
func (w *trashSim) formerWindow(m inLife) (keep int64, exact bool) {
	for index := range w.had {
		if index.Life == m.Life && slices.Contains(artifactOf(index.name).children, m.name) {
			return windowOf(m.Repository, ""), false
		}
	}
	exact = true
	v := w.state.View()
	defer v.Close()
	var windows []int64
	history, _, _ := v.History().Values(m.Life, "", nil, maxWalk)
	for _, value := range history {
		if value.Tag != "" && Digest(value.GetDigest()) == digestOfName(m.name) {
			windows = append(windows, windowOf(m.Repository, value.Tag))
			exact = exact && value.GetRelease() != metav1.Release_RELEASE_EMPTIED
		}
	}
	if len(windows) == 0 {
		return windowOf(m.Repository, ""), true
	}
	return slices.Max(windows), exact
}

func (w *trashSim) newEndedValue(c *metav1.Command, was repoState, tag, name string) endedValue {
	keep := windowOf(was.Repository, tag)
	p := endedValue{inLife: inLife{was.Life, name}, tag: tag, ended: w.index, until: w.now + keep, released: !w.hasHistory || keep == 0}
	if p.collected = c.GetDeleteUntagged() != nil; c.GetDeleteRepository() != nil {
		was = w.deleted[was.Life]
		p.until = was.at + windowOf(was.Repository, "")
		if p.released = !w.hasHistory || p.until <= w.now; tag == "" {
			p.since = was.index - 1
		}
	}
	p.with = maps.Clone(was.live)
	for tag := range was.tags {
		p.with[tag] = true
	}
	return p
}

// giveUp records the permanent deletion of a manifest or tag, which may be a signature.
func (w *trashSim) giveUp(l Life, name string) {
	for _, p := range w.values {
		if p.Life == l {
			delete(p.with, name)
		}
	}
	if s := w.deleted[l]; s.live != nil { // a repository deletion in progress no longer has to restore it
		s.live, s.tags = maps.Clone(s.live), maps.Clone(s.tags)
		delete(s.live, name)
		if SubjectOfTag(name) != "" {
			s.tags["was "+name] = s.tags[name]
			delete(s.tags, name)
		}
		w.deleted[l] = s
	}
}

// erased records the permanent deletion of a manifest. aimed is false if it was deleted along with the command's target.
func (w *trashSim) erased(m inLife, aimed bool) {
	w.seen["for ever"]++
	for i := range w.values {
		if p := &w.values[i]; p.inLife == m {
			if p.uncertain, p.released = true, p.released || aimed; aimed {
				w.giveUp(m.Life, p.tag)
			}
		} else if p.Life == m.Life && SubjectOfTag(p.tag) == digestOfName(m.name) { // its former signatures are deleted too
			p.uncertain = true
		}
	}
	if aimed {
		w.giveUp(m.Life, m.name)
		w.giveUp(m.Life, m.name+"-signed")
	}
}

func (w *trashSim) emptied(key []byte) {
	for i, p := range w.values {
		if strings.HasPrefix(string(key), string(p.prefix())) {
			w.values[i].released = true
			w.giveUp(p.Life, cmp.Or(p.tag, p.name))
		}
	}
}

// checkEvictions checks and records evictions from the trash. Only a project over its quota may lose values: the oldest
// values of moved tags, and attachments of images that no longer exist.
func (w *trashSim) checkEvictions(v *View, project string) {
	var spared bool
	var gone []int
	for i, p := range w.values {
		if !p.moved || p.released || ProjectOf(p.Repository) != project {
			continue
		}
		row, _ := rowOf(v, p)
		if spared = spared || row.Claims() && !w.keptAnyway(p) && w.tidied >= p.frozenUntil; row.GetRelease() != metav1.Release_RELEASE_QUOTA {
			continue
		}
		if limit := w.quotas[project].GetHeld(); spared || limit == 0 || w.held[project] <= limit {
			w.fail("%v was evicted at %d of %d bytes; an older one stays: %t", p, w.held[project], limit, spared)
		}
		if w.now < w.frozen[p.Repository] {
			w.fail("%v was evicted during a freeze", p)
		}
		if s := w.repos[p.Repository]; s.Life == p.Life && s.live[p.name] {
			w.fail("%v was evicted, and its image is there", p)
		}
		gone = append(gone, i)
	}
	for _, i := range gone {
		w.values[i].released = true
		w.seen["evicted"]++
	}
	for i, p := range w.values {
		if !p.collected || p.released || p.uncertain || p.until <= w.now {
			continue
		}
		if row, _ := rowOf(v, p); row.Claims() {
			continue
		}
		s, subject := w.repos[p.Repository], cmp.Or(catalog[SubjectOfTag(p.tag)].name, artifactOf(p.name).subject)
		if s.Life == p.Life && s.live[subject] || slices.Contains(heldIn(v), inLife{p.Life, subject}) {
			w.fail("%v was evicted before %s", p, subject)
		}
		w.values[i].released = true
		w.seen["attachment evicted"]++
	}
}

// keptAnyway reports whether the image of a moved value is live, or may be in the trash for a deleted value or an index.
func (w *trashSim) keptAnyway(p endedValue) bool {
	s := w.repos[p.Repository]
	return s.Life == p.Life && s.live[p.name] || slices.ContainsFunc(w.values, func(q endedValue) bool {
		return q.Life == p.Life && !q.released && w.tidied < max(q.until, q.frozenUntil) && below(q.name, p.name, false) && (!q.moved || q.name != p.name)
	})
}
