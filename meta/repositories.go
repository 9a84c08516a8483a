package meta

import (
	"cmp"

	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	rangeUsage      byte = 0x10 // name project -> Usage
	rangeRepository byte = 0x11 // name repository -> Repository
)

// repositoryFeature declares the commands and key ranges of repositories.
var repositoryFeature = feature{
	commands: []commandSpec{
		command(versionOfStart, adminOfRepository, (*txn).deleteRepository, changesRepository, endsWithRepository),
	},
	ranges: []keyRange{
		{rangeUsage, "usage", restoreKeep},
		{rangeRepository, "repository", restoreKeep},
	},
}

// A repository exists from the first blob, mount or manifest that is committed
// to it until DeleteRepository has removed its last row:
//
//	(none) ── first content ──► hosted ── DeleteRepository ──► deleting ── the last step ──► (none)
//
// While it is deleting nothing in it can be seen or pushed. The same holds while it is restored (undelete.go).
//
// What is counted, exactly and in the same command as the change: manifests and
// tags are rows; bytes are the sizes of the blobs linked to the repository, each
// once however many manifests need it. A blob is linked while a manifest of the repository
// needs it or a grace row stands, expired or not; a body above 64 KiB is a blob, a smaller one
// is not counted; absent blobs are not counted, lost ones are.

func (r *rows) repository(name string) *metav1.Repository {
	return lookup[metav1.Repository](r, nameKey(r.key[:0], rangeRepository, name))
}

func (r *rows) usage(project string) *metav1.Usage {
	row := &metav1.Usage{}
	if !r.read(nameKey(r.key[:0], rangeUsage, project), row) {
		return nil
	}
	return row
}

// pushable refuses names that are no key and repositories that are being deleted.
func (t *contents) pushable(repository string) error {
	if err := checkName(metav1.Noun_NOUN_NAME, "repository name", repository); err != nil {
		return err
	}
	row := t.repository(repository)
	if row.GetRestoring() {
		return conflict(metav1.Noun_NOUN_REPOSITORY, "repository %s: is being restored; if the restore was interrupted, run `pontoon repo restore %[1]s` again", repository)
	}
	if row.GetDeleting() {
		return conflict(metav1.Noun_NOUN_REPOSITORY, "repository %s: is being deleted", repository)
	}
	return nil
}

// ensureRepository makes a repository with its first content. The caller has asked pushable.
func (t *contents) ensureRepository(name string) {
	if t.repository(name) != nil {
		return
	}
	kind := metav1.RepositoryKind_REPOSITORY_KIND_HOSTED
	if t.fetching() {
		kind = metav1.RepositoryKind_REPOSITORY_KIND_PROXY
	}
	t.put(nameKey(nil, rangeRepository, name), &metav1.Repository{Created: t.stamp(), Kind: kind})
	project := ProjectOf(name)
	use := t.usage(project)
	if use == nil {
		use = &metav1.Usage{Created: t.stamp()}
	}
	use.Repositories++
	t.put(nameKey(nil, rangeUsage, project), use)
	t.event(&metav1.Event{Action: metav1.Action_ACTION_CREATE_REPOSITORY, Repository: name})
}

// tally is a change of the counters.
type tally struct{ bytes, manifests, tags int64 }

// count adds to the counters of a repository that exists, and of its project.
func (t *contents) count(repository string, d tally) {
	if d == (tally{}) {
		return
	}
	row, use := t.repository(repository), t.usage(ProjectOf(repository))
	row.Bytes += d.bytes
	row.Manifests += d.manifests
	row.Tags += d.tags
	t.put(nameKey(nil, rangeRepository, repository), row)
	use.Bytes += d.bytes
	use.Manifests += d.manifests
	use.Tags += d.tags
	t.put(nameKey(nil, rangeUsage, ProjectOf(repository)), use)
}

// deleteRepository removes at most about limit rows: a manifest goes whole, with
// its at most 32 k references. First tags, then manifests, then grace, then the row itself.
func (t *txn) deleteRepository(c *metav1.DeleteRepository) (*metav1.Result, error) {
	limit, err := step(c.GetLimit())
	if err != nil {
		return nil, err
	}
	name := c.GetRepository()
	if err := checkName(metav1.Noun_NOUN_NAME, "repository name", name); err != nil {
		return nil, err
	}
	row := t.repository(name)
	if row == nil {
		return nil, unknown(metav1.Noun_NOUN_REPOSITORY, "repository %s: not found", name)
	}
	if t.remembers() && row.GetCreated().GetIndex() == t.index { // the next of its name would have the same life
		return nil, conflict(metav1.Noun_NOUN_REPOSITORY, "repository %s: was created at the same log index; try again", name)
	}
	t.trash().endLife(name, row)
	if !row.GetDeleting() || row.GetRestoring() {
		if err := cmp.Or(t.asCounted(name, row, c.GetSeen()), t.guard(name).judgedAt(c.GetJudged(), row), t.guard(name).pins().on("")); err != nil {
			return nil, err
		}
		row.Deleting, row.Restoring = true, false
		t.put(nameKey(nil, rangeRepository, name), row)
		t.event(&metav1.Event{Action: metav1.Action_ACTION_DELETE_REPOSITORY, Repository: name})
	}
	if key := nameKey(nil, rangeRepository, name); c.GetPatience() > 0 && t.system.GetVersion() >= versionOfConsole {
		t.buf.del(dueKey(row.GetAbandoned(), key))
		row.Abandoned = t.now() + c.GetPatience()
		t.mark(dueKey(row.GetAbandoned(), key))
		t.put(key, row)
	}
	return t.dropRows(name, limit)
}

// goOnDeleting is the chore of a deletion whose sender has gone: until it ends, the name takes no push and nothing can be restored.
func (t *txn) goOnDeleting(name string) (work int) {
	if row := t.repository(name); row.GetAbandoned() == 0 || t.now() < row.GetAbandoned() {
		return 0
	}
	t.cause = &metav1.Cause{Ending: metav1.Ending_ENDING_WITH_REPOSITORY}
	result, err := t.dropRows(name, choreStep)
	if t.fail(err); result.GetCount().GetMore() {
		t.soon(nameKey(nil, rangeRepository, name))
	}
	return int(result.GetCount().GetRows())
}

// dropRows is one step in a repository that is hidden.
func (t *txn) dropRows(name string, limit int) (*metav1.Result, error) {
	done, err := t.dropTags(name, limit)
	if err != nil {
		return nil, err
	}
	if done < limit {
		done += t.dropManifests(name, limit-done)
	}
	if done < limit {
		done += t.dropGraces(name, limit-done)
	}
	if done >= limit {
		return counted(int64(done), true), nil
	}
	t.forgetRepository(name)
	return counted(int64(done)+1, false), nil
}

func (t *txn) dropTags(repository string, limit int) (int, error) {
	type tagRow struct {
		name   string
		digest Digest
	}
	var tags []tagRow
	prefix := nameKey(nil, rangeTag, repository)
	t.scan(prefix, nil, func(k, v []byte) bool {
		row := &metav1.Tag{}
		name, _ := cutName(k[len(prefix):])
		if t.decode(k, v, row) {
			tags = append(tags, tagRow{name, Digest(row.GetDigest())})
		}
		return len(tags) < limit
	})
	for _, tag := range tags {
		if err := t.dropTag(repository, tag.name, tag.digest); err != nil {
			return 0, err
		}
	}
	return len(tags), nil
}

func (t *txn) dropManifests(repository string, limit int) (done int) {
	prefix := nameKey(nil, rangeManifest, repository)
	for done < limit {
		key := t.first(prefix, beyond(prefix))
		if key == nil {
			break
		}
		d, _ := cutDigest(key[len(prefix):])
		d = t.trash().topmost(repository, d)
		row := t.manifest(repository, d)
		if row == nil {
			break
		}
		t.dropManifest(repository, d, row, false)
		if t.system.GetVersion() >= versionOfElsewhere {
			t.event(&metav1.Event{Action: metav1.Action_ACTION_DELETE_MANIFEST, Repository: repository, Before: d.Bytes()})
		}
		done += weight(row)
	}
	return done
}

func (t *txn) dropGraces(repository string, limit int) int {
	var blobs []Digest
	prefix := nameKey(nil, rangeGraced, repository)
	t.scan(prefix, nil, func(k, _ []byte) bool {
		d, _ := cutDigest(k[len(prefix):])
		blobs = append(blobs, d)
		return len(blobs) < limit
	})
	for _, d := range blobs {
		t.dropGrace(repository, d)
		t.count(repository, tally{bytes: -t.blob(d).GetSize()})
	}
	return len(blobs)
}

func (t *contents) forgetRepository(name string) {
	if deadline := t.repository(name).GetAbandoned(); deadline != 0 {
		t.buf.del(dueKey(deadline, nameKey(nil, rangeRepository, name)))
	}
	t.del(nameKey(nil, rangeRepository, name))
	project := ProjectOf(name)
	use := t.usage(project)
	use.Repositories--
	if use.GetRepositories() == 0 {
		t.del(nameKey(nil, rangeUsage, project))
		quotas{t}.named(name, t.meter(project).GetUnnamed()) // or its meter would stay for ever
		return
	}
	t.put(nameKey(nil, rangeUsage, project), use)
}

// Repository looks a repository up; one that is being deleted is unknown.
func (v *View) Repository(name string) (*metav1.Repository, error) {
	row := v.repository(name)
	return answer(v, row, row != nil && !row.GetDeleting(), metav1.Noun_NOUN_REPOSITORY, "repository %s: not found", clip(name))
}

// Restoring says whether a repository is on its way back from the trash, and hidden until it is whole.
func (v *View) Restoring(name string) bool { return v.repository(name).GetRestoring() }

// Repositories lists names above after, in byte order, at most n, with a flag whether there are more.
func (v *View) Repositories(after string, n int) (names []string, more bool, err error) {
	return v.Access().Repositories(v.rules.For(policy.Identity{}, nil), after, n)
}

// Project is one project's usage.
type Project struct {
	Name string
	*metav1.Usage
}

// Projects lists the usage of each project above after.
func (v *View) Projects(after string, n int) (rows []Project, more bool, err error) {
	prefix := oneRow(nil, rangeUsage)
	return list(&v.rows, prefix, afterName(prefix, after), n, func(rest, value []byte) (Project, bool) {
		p := Project{Usage: &metav1.Usage{}}
		p.Name, _ = cutName(rest)
		return p, v.decode(rest, value, p.Usage)
	})
}
