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
		command(version1, adminOfRepository, (*txn).deleteRepository, changesRepository, endsWithRepository),
	},
	ranges: []keyRange{
		{rangeUsage, "usage", restoreKeep},
		{rangeRepository, "repository", restoreKeep},
	},
}

// A repository exists from its first blob, mount or manifest until DeleteRepository has deleted its last row:
//
//	(none) ── first content ──► hosted ── DeleteRepository ──► deleting ── the last step ──► (none)
//
// While it is being deleted or restored (trash_restore.go), nothing in it can be read or pushed.
//
// Its counters are exact, and are updated by the command that changes the content. The byte count is the total size of
// the linked blobs, each counted once. A blob is linked while a manifest of the repository needs it or it has a grace row
// there, even an expired one. Lost blobs and manifest bodies above 64 KiB count; absent blobs and smaller bodies do not.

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

// checkWritable rejects a name that cannot be part of a key, and a repository that is being deleted or restored.
func (t *contents) checkWritable(repository string) error {
	if err := checkName(metav1.Noun_NOUN_NAME, "repository name", repository); err != nil {
		return err
	}
	row := t.repository(repository)
	if row.GetRestoring() {
		return conflict(metav1.Noun_NOUN_REPOSITORY,
			"repository %s: is being restored; if the restore was interrupted, run `pontoon repo restore %[1]s` again", repository)
	}
	if HiddenByRename(row) {
		return conflict(metav1.Noun_NOUN_REPOSITORY, "repository %s: the name is reserved by a rename", repository)
	}
	if row.GetDeleting() {
		return conflict(metav1.Noun_NOUN_REPOSITORY, "repository %s: is being deleted", repository)
	}
	return nil
}

// ensureRepository creates a repository if it does not exist. The caller must have called checkWritable.
func (t *contents) ensureRepository(name string) {
	if t.repository(name) != nil {
		return
	}
	kind := metav1.RepositoryKind_REPOSITORY_KIND_HOSTED
	if t.fetching() {
		kind = metav1.RepositoryKind_REPOSITORY_KIND_PROXY
	}
	t.addRepositoryRow(name, &metav1.Repository{Created: t.stamp(), Kind: kind})
	t.event(&metav1.Event{Action: metav1.Action_ACTION_CREATE_REPOSITORY, Repository: name})
}

func (t *contents) addRepositoryRow(name string, row *metav1.Repository) {
	t.put(nameKey(nil, rangeRepository, name), row)
	project := ProjectOf(name)
	use := t.usage(project)
	if use == nil {
		use = &metav1.Usage{Created: t.stamp()}
	}
	use.Repositories++
	t.put(nameKey(nil, rangeUsage, project), use)
}

// counterDelta is a change to the counters of a repository.
type counterDelta struct{ bytes, manifests, tags int64 }

// count updates the counters of an existing repository and of its project.
func (t *contents) count(repository string, d counterDelta) {
	if d == (counterDelta{}) {
		return
	}
	row, use := t.repository(repository), t.usage(ProjectOf(repository))
	if HiddenByRename(row) {
		return
	}
	row.Bytes += d.bytes
	row.Manifests += d.manifests
	row.Tags += d.tags
	t.put(nameKey(nil, rangeRepository, repository), row)
	use.Bytes += d.bytes
	use.Manifests += d.manifests
	use.Tags += d.tags
	t.put(nameKey(nil, rangeUsage, ProjectOf(repository)), use)
}

// deleteRepository applies one step of a repository's deletion: first tags, then manifests, then grace rows, then the
// repository's row. A step deletes about as many rows as the command's limit, but always deletes a manifest together with
// its references (at most MaxReferences).
func (t *txn) deleteRepository(c *metav1.DeleteRepository) (*metav1.Result, error) {
	limit, err := checkLimit(c.GetLimit())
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
	if t.hasHistory() && row.GetCreated().GetIndex() == t.index { // a new repository of this name would get the same Life
		return nil, conflict(metav1.Noun_NOUN_REPOSITORY, "repository %s: was created at the same log index; try again", name)
	}
	t.trash().endLife(name, row)
	if !row.GetDeleting() || row.GetRestoring() {
		err := cmp.Or(
			t.checkSeenCounters(name, row, c.GetSeen()),
			t.guard(name).checkUnchangedSince(c.GetJudged(), row),
			t.guard(name).pins().checkUnpinned(""),
		)
		if err != nil {
			return nil, err
		}
		row.Deleting, row.Restoring = true, false
		t.put(nameKey(nil, rangeRepository, name), row)
		t.event(&metav1.Event{Action: metav1.Action_ACTION_DELETE_REPOSITORY, Repository: name})
		if t.tracksRenames() {
			t.endAliases(t.life(name))
		}
	}
	if key := nameKey(nil, rangeRepository, name); c.GetPatience() > 0 && t.system.GetVersion() >= version9 {
		t.buf.del(dueKey(row.GetAbandoned(), key))
		row.Abandoned = t.now() + c.GetPatience()
		t.putEmpty(dueKey(row.GetAbandoned(), key))
		t.put(key, row)
	}
	return t.dropRows(name, limit)
}

// continueDeletion is the cleanup task for a deletion whose sender has stopped. Until the deletion ends, the name accepts
// no push and the repository cannot be restored.
func (t *txn) continueDeletion(name string) (work int) {
	if row := t.repository(name); row.GetAbandoned() == 0 || t.now() < row.GetAbandoned() {
		return 0
	}
	t.cause = &metav1.Cause{Ending: metav1.Ending_ENDING_WITH_REPOSITORY}
	result, err := t.dropRows(name, cleanupStep)
	t.fail(err)
	if result.GetCount().GetMore() {
		t.scheduleCleanup(nameKey(nil, rangeRepository, name))
	}
	return int(result.GetCount().GetRows())
}

// dropRows deletes the next batch of rows of a repository that is being deleted.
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
		return countResult(int64(done), true), nil
	}
	t.dropRepositoryRow(name)
	t.vacateName(name, "", t.wall)
	return countResult(int64(done)+1, false), nil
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
		key := t.first(prefix, prefixEnd(prefix))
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
		if t.system.GetVersion() >= version7 {
			t.event(&metav1.Event{Action: metav1.Action_ACTION_DELETE_MANIFEST, Repository: repository, Before: d.Bytes()})
		}
		done += manifestCost(row)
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
		t.count(repository, counterDelta{bytes: -t.blob(d).GetSize()})
	}
	return len(blobs)
}

func (t *contents) dropRepositoryRow(name string) {
	row := t.repository(name)
	if deadline := row.GetAbandoned(); deadline != 0 {
		t.buf.del(dueKey(deadline, nameKey(nil, rangeRepository, name)))
	}
	t.del(nameKey(nil, rangeRepository, name))
	t.deleteUpstreamListing(name, "")
	project := ProjectOf(name)
	use := t.usage(project)
	use.Repositories--
	use.Pulls -= row.GetPulls()
	if use.GetRepositories() == 0 {
		t.del(nameKey(nil, rangeUsage, project))
		quotas{t}.markReferenced(name, t.meter(project).GetUnnamed()) // otherwise the meter row would never be deleted
		return
	}
	t.put(nameKey(nil, rangeUsage, project), use)
}

// Repository returns a repository. It returns KIND_UNKNOWN if the repository does not exist or is being deleted.
func (v *View) Repository(name string) (*metav1.Repository, error) {
	row := v.repository(name)
	return lookupResult(v, row, row != nil && !row.GetDeleting(), metav1.Noun_NOUN_REPOSITORY, "repository %s: not found", clip(name))
}

// Restoring reports whether a repository is being restored from the trash. It is hidden until the restore is complete.
func (v *View) Restoring(name string) bool { return v.repository(name).GetRestoring() }

// Repositories lists at most n repository names that sort after the given one, in byte order, and reports whether there
// are more.
func (v *View) Repositories(after string, n int) (names []string, more bool, err error) {
	return v.Access().Repositories(v.rules.For(policy.Identity{}, nil), after, n)
}

// Project is a project's name and usage.
type Project struct {
	Name string
	*metav1.Usage
}

// Projects lists at most n projects whose names sort after the given one.
func (v *View) Projects(after string, n int) (rows []Project, more bool, err error) {
	prefix := prefixKey(nil, rangeUsage)
	return list(&v.rows, prefix, afterName(prefix, after), n, func(rest, value []byte) (Project, bool) {
		p := Project{Usage: &metav1.Usage{}}
		p.Name, _ = cutName(rest)
		return p, v.decode(rest, value, p.Usage)
	})
}
