package meta

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"testing"

	"google.golang.org/protobuf/proto"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// world is a randomized simulation of a small registry around a real State. It has clients that push, requests that stall
// and resume late, and an object store in memory. All choices derive from one seed.
//
// The other sim_gc files add a garbage collector, backups and a restored second cluster, the invariant checks, and the
// faults that disable one rule.
type world struct {
	*simStore
	t     testing.TB
	rng   *rand.Rand
	state *State
	index uint64
	// cluster and epoch identify the cluster.
	cluster, epoch string
	// stride is the distance between log indexes, which simulates Raft's internal entries. 0 means 1.
	stride uint64
	clock  int64
	log    []LogEntry

	pushes   []*simUpload
	attempts []*simAttempt
	// writes are storage calls in flight. They may complete at any later time, or never.
	writes []func()
	// commits are proposals whose storage work is done.
	commits []*metav1.CommitUpload
	collector
	clients
	backupState
	// broken is the rule that this simulation disables, or "".
	broken string
	names  int
}

// simUpload is one upload.
type simUpload struct {
	id, repository string
	content        []byte
	multipart      bool
}

// simAttempt is one request that writes to an upload.
type simAttempt struct {
	p      *simUpload
	name   string
	row    *metav1.Upload
	rev    uint64
	base   int32
	chunk  []byte
	landed bool
	n      int
}

var worldContents = [][]byte{[]byte("abcdef"), []byte("ABCDEFGH"), []byte("12345")}

func newWorld(t testing.TB, seed uint64, broken string) *world {
	store := &simStore{objects: map[string][]byte{}, parts: map[string]map[int32][]byte{}, dates: map[string]int64{},
		sweptByOwner: map[string]bool{}, optionals: optionals{}, seen: map[string]int{}, mark: ownerMark{cluster: "c"}}
	w := &world{
		simStore: store, t: t, rng: rand.New(rand.NewPCG(seed, 7)), state: newState(t), broken: broken, cluster: "c", epoch: "e1",
	}
	w.initialize()
	w.propose(&metav1.Command{Kind: &metav1.Command_OpenTerm{OpenTerm: &metav1.OpenTerm{Term: 1, Settings: worldSettings()}}},
		&metav1.Command{Kind: &metav1.Command_InitCluster{InitCluster: &metav1.InitCluster{ClusterId: w.cluster, Epoch: w.epoch, Version: version3}}})
	return w
}

// initialize installs the fault hook and creates the clients' records.
func (w *world) initialize() {
	w.state.execute = w.execute
	w.clients = clients{promises: map[string]promise{}, everPresent: map[string]bool{}, deletedAt: map[string]int64{}, everNeeded: map[string]bool{}, urls: map[string]int64{}, heldOptional: map[string]bool{}}
}

// worldSettings returns short durations, so that grace periods and delays expire during a simulation.
func worldSettings() *metav1.Settings {
	s := DefaultSettings()
	s.Grace, s.DeleteDelay, s.UploadLifetime = 200*second, 400*second, hour
	return s
}

// propose applies commands as one log entry.
func (w *world) propose(cs ...*metav1.Command) []*metav1.Result {
	entry := &metav1.Entry{Format: 1, ClusterTime: w.clock, WallTime: w.clock, Commands: cs}
	data, err := proto.Marshal(entry)
	if err != nil {
		w.t.Fatal(err)
	}
	w.index += max(w.stride, 1)
	e := LogEntry{Index: w.index, Term: 1, Data: data}
	w.log = append(w.log, e)
	results, err := w.state.Apply([]LogEntry{e})
	if err != nil {
		w.t.Fatal(err)
	}
	for i, r := range results[0] {
		w.count(cs[i], r)
		if r.GetRefusal().GetKind() == metav1.Kind_KIND_INTERNAL {
			w.t.Fatalf("panic at %d: %v", w.index, r)
		}
	}
	return results[0]
}

// count counts a result, so that a test can check that each rule was exercised.
func (w *world) count(c *metav1.Command, r *metav1.Result) {
	w.seen[r.GetRefusal().GetKind().String()]++
	if n := r.GetCount().GetRows(); r.GetRefusal() == nil && n > 0 {
		w.seen[kindName(c)] += int(n)
	} else if r.GetRefusal() == nil && r.GetCount() == nil {
		w.seen[kindName(c)]++
	}
}

func (w *world) proposeOne(c *metav1.Command) (*metav1.Result, bool) {
	r := w.propose(c)[0]
	return r, r.GetRefusal() == nil
}

func (w *world) name() string {
	w.names++
	return fmt.Sprintf("a%d", w.names)
}

func (w *world) row(id string) *metav1.Upload {
	v := w.state.View()
	defer v.Close()
	return v.upload(id)
}

// step performs one random action, in this cluster or in the one that was restored from it.
func (w *world) step() {
	if w.second != nil && (w.halted || w.rng.IntN(3) == 0) {
		if w.halted && w.rng.IntN(10) == 0 {
			w.restore()
			return
		}
		w.second.step()
		return
	}
	if w.halted {
		w.restore()
		return
	}
	w.advanceTime(w.rng.Int64N(10 * second))
	if w.rng.IntN(10) < 4 {
		w.backgroundStep()
		return
	}
	pick := w.rng.IntN(1000)
	switch {
	case pick < 40:
		w.open()
	case pick < 140:
		w.begin()
	case pick < 420:
		w.advance()
	case pick < 640:
		w.land()
	case pick < 740:
		w.finish()
	case pick < 840:
		w.commit()
	case pick < 850:
		w.cancel()
	case pick < 853:
		w.expire()
	case pick < 890:
		w.push()
	case pick < 960:
		w.putManifest()
	case pick < 975:
		w.mount()
	default:
		w.remove()
	}
}

func (w *world) open() {
	p := &simUpload{
		id: fmt.Sprintf("%032x", w.rng.Uint64()), repository: fmt.Sprintf("r%d", w.rng.IntN(2)),
		content: worldContents[w.rng.IntN(len(worldContents))], multipart: w.rng.IntN(2) == 0,
	}
	if len(w.pushes) > 0 && w.rng.IntN(5) == 0 {
		// A delayed copy of an old request, or an ID collision.
		p.id = w.pushes[w.rng.IntN(len(w.pushes))].id
	}
	if w.broken == "BLOB-6" {
		p.multipart = false
	}
	if w.broken != "GC-1" {
		if _, ok := w.proposeOne(w.openCommand(p)); !ok {
			return
		}
	}
	w.pushes = append(w.pushes, p)
	if w.broken == "GC-1" {
		// Write the whole object before the upload is recorded.
		a := &simAttempt{p: p, name: w.name()}
		key := w.key(a)
		w.write(key, bytes.Clone(p.content))
		w.commits = append(w.commits, &metav1.CommitUpload{Id: p.id, Repository: p.repository,
			Digest: digestOf(string(p.content)).Bytes(), Size: int64(len(p.content)), Key: key})
	}
}

func (w *world) openCommand(p *simUpload) *metav1.Command {
	return &metav1.Command{Kind: &metav1.Command_OpenUpload{OpenUpload: &metav1.OpenUpload{
		Id: p.id, Repository: p.repository, Algorithm: uint32(SHA256), Store: "main",
	}}}
}

// key returns the next storage key of an attempt. With BLOB-6 disabled all attempts share one key, and with GC-5 disabled
// keys are reused.
func (w *world) key(a *simAttempt) string {
	name := a.name
	if a.n > 0 {
		name = fmt.Sprintf("%s.%d", name, a.n)
	}
	return w.epoch + "/" + a.p.id + "/" + name
}

// begin starts an attempt that continues an upload from its saved offset.
func (w *world) begin() {
	if len(w.pushes) == 0 || w.broken == "GC-1" {
		return
	}
	p := w.pushes[len(w.pushes)-1-w.rng.IntN(min(len(w.pushes), 4))]
	row := w.row(p.id)
	if row == nil || row.GetOutcome() != 0 || row.GetOffset() >= int64(len(p.content)) || w.clock >= row.GetExpires() {
		return
	}
	a := &simAttempt{p: p, name: w.name(), row: row, rev: row.GetRevision(), base: 1}
	switch w.broken {
	case "BLOB-6":
		a.name = "x"
	case "GC-5":
		a.name = "same"
	}
	if row.GetOffset() > 0 && w.broken != "BLOB-6" && a.name != row.GetAttempt() {
		r, ok := w.proposeOne(&metav1.Command{Kind: &metav1.Command_TakeUpload{TakeUpload: &metav1.TakeUpload{
			Id: p.id, Repository: p.repository, Revision: row.GetRevision(), Attempt: a.name, Reserve: 4,
		}}})
		if !ok {
			return
		}
		a.rev, a.base = r.GetUpload().GetRevision(), r.GetUpload().GetPartBase()
	}
	w.attempts = append(w.attempts, a)
}

// advance lets an attempt send a chunk to the store, or save a chunk that has arrived. It may pick an old attempt, which
// simulates a request that stalled.
func (w *world) advance() {
	if len(w.attempts) == 0 {
		return
	}
	a := w.attempts[len(w.attempts)-1-w.rng.IntN(min(len(w.attempts), 5))]
	switch {
	case a.chunk == nil:
		w.send(a)
	case a.landed:
		w.save(a)
	}
}

func (w *world) send(a *simAttempt) {
	from := a.row.GetOffset()
	rest := a.p.content[from:]
	if len(rest) == 0 {
		return
	}
	n := len(rest)
	if w.rng.IntN(2) == 0 {
		n = 1 + w.rng.IntN(n)
	}
	a.chunk, a.landed = bytes.Clone(rest[:n]), false
	if a.p.multipart {
		w.sendPart(a)
		return
	}
	key, data := w.key(a), a.chunk
	if w.broken == "BLOB-6" {
		data = a.p.content[:from+int64(len(a.chunk))]
	}
	w.writes = append(w.writes, func() {
		w.write(key, data)
		a.landed = true
	})
}

func (w *world) sendPart(a *simAttempt) {
	if a.row.GetMultipartId() == "" {
		a.row.MultipartKey, a.row.MultipartId = w.key(a), w.name()
		w.parts[a.row.GetMultipartKey()+" "+a.row.GetMultipartId()] = map[int32][]byte{}
	}
	upload, number, data := a.row.GetMultipartKey()+" "+a.row.GetMultipartId(), w.partNumber(a), a.chunk
	w.writes = append(w.writes, func() {
		if m := w.parts[upload]; m != nil {
			m[number] = data
			a.landed = true
		}
	})
}

func (w *world) partNumber(a *simAttempt) int32 {
	number := a.base
	if n := len(a.row.GetParts()); n > 0 {
		number = max(number, a.row.GetParts()[n-1].GetNumber()+1)
	}
	return number
}

func (w *world) save(a *simAttempt) {
	row := a.row
	c := &metav1.SaveUpload{
		Id: a.p.id, Repository: a.p.repository, Revision: a.rev, Attempt: a.name, Offset: row.GetOffset() + int64(len(a.chunk)),
		MultipartKey: row.GetMultipartKey(), MultipartId: row.GetMultipartId(), Pieces: row.GetPieces(), Reserve: 4,
	}
	switch {
	case a.p.multipart:
		c.Parts = []*metav1.Part{{Number: w.partNumber(a), Size: int64(len(a.chunk)), Etag: string(a.chunk)}}
	case w.broken == "BLOB-6":
		c.Pieces = []*metav1.Piece{{Key: w.key(a), Size: c.GetOffset()}}
	default:
		c.Pieces = append(c.Pieces[:len(c.Pieces):len(c.Pieces)], &metav1.Piece{Key: w.key(a), Size: int64(len(a.chunk))})
	}
	a.chunk, a.landed = nil, false
	r, ok := w.proposeOne(&metav1.Command{Kind: &metav1.Command_SaveUpload{SaveUpload: c}})
	if !ok {
		return
	}
	a.n++
	a.rev, a.base = r.GetUpload().GetRevision(), r.GetUpload().GetPartBase()
	row.Offset, row.Pieces, row.Parts = c.GetOffset(), c.GetPieces(), append(row.Parts, c.GetParts()...)
	if w.broken == "BLOB-6" {
		a.n = 0
	}
}

// land completes a storage call in flight, however old it is.
func (w *world) land() {
	if len(w.writes) == 0 {
		return
	}
	i := len(w.writes) - 1
	if w.rng.IntN(3) == 0 {
		i = w.rng.IntN(len(w.writes))
	}
	fn := w.writes[i]
	w.writes = append(w.writes[:i], w.writes[i+1:]...)
	fn()
}

// finish assembles a complete upload into one object, according to its current row.
func (w *world) finish() {
	if len(w.pushes) == 0 || w.broken == "GC-1" {
		return
	}
	p := w.pushes[len(w.pushes)-1-w.rng.IntN(min(len(w.pushes), 4))]
	row := w.row(p.id)
	if row == nil || row.GetOutcome() != 0 || row.GetOffset() != int64(len(p.content)) {
		return
	}
	c := &metav1.CommitUpload{Id: p.id, Repository: p.repository, Revision: row.GetRevision(),
		Digest: digestOf(string(p.content)).Bytes(), Size: row.GetOffset()}
	if !w.assemble(p, row, c) || int64(len(w.objects[c.GetKey()])) != c.GetSize() {
		return
	}
	w.commits = append(w.commits, c)
}

func (w *world) assemble(p *simUpload, row *metav1.Upload, c *metav1.CommitUpload) bool {
	switch {
	case row.GetMultipartId() != "":
		c.Key, c.Completed = row.GetMultipartKey(), true
		upload := row.GetMultipartKey() + " " + row.GetMultipartId()
		m := w.parts[upload]
		if m == nil {
			// The multipart upload was completed before, but the response was lost. The caller checks the length.
			return true
		}
		var whole []byte
		for _, part := range row.GetParts() {
			if string(m[part.GetNumber()]) != part.GetEtag() {
				return false
			}
			whole = append(whole, m[part.GetNumber()]...)
		}
		delete(w.parts, upload)
		w.write(c.GetKey(), whole)
	case len(row.GetPieces()) == 1:
		c.Key = row.GetPieces()[0].GetKey()
	default:
		var whole []byte
		for _, piece := range row.GetPieces() {
			whole = append(whole, w.objects[piece.GetKey()]...)
		}
		if digestOf(string(whole)) != Digest(c.GetDigest()) {
			return false
		}
		c.Key = w.epoch + "/" + p.id + "/" + w.name()
		w.write(c.GetKey(), whole)
	}
	return true
}

// commit proposes a finished upload, however long ago it was finished.
func (w *world) commit() {
	if len(w.commits) == 0 {
		return
	}
	i := w.rng.IntN(len(w.commits))
	c := w.commits[i]
	w.commits = append(w.commits[:i], w.commits[i+1:]...)
	if w.broken == "GC-1" {
		r, ok := w.proposeOne(w.openCommand(&simUpload{id: c.GetId(), repository: c.GetRepository()}))
		if !ok {
			return
		}
		c.Revision = r.GetUpload().GetRevision()
	}
	if _, ok := w.proposeOne(&metav1.Command{Kind: &metav1.Command_CommitUpload{CommitUpload: c}}); ok {
		w.promise(c.GetRepository(), Digest(c.GetDigest()), false, w.clock+worldSettings().GetGrace())
	}
}

func (w *world) cancel() {
	if len(w.pushes) == 0 {
		return
	}
	p := w.pushes[len(w.pushes)-1-w.rng.IntN(min(len(w.pushes), 8))]
	w.proposeOne(&metav1.Command{Kind: &metav1.Command_CancelUpload{CancelUpload: &metav1.CancelUpload{Id: p.id, Repository: p.repository}}})
}

// expire advances time by up to three hours and expires uploads, as the leader job does.
func (w *world) expire() {
	w.advanceTime(w.rng.Int64N(3 * hour))
	c := &metav1.ExpireUploads{}
	for _, p := range w.pushes {
		c.Ids = append(c.Ids, p.id)
	}
	if len(c.Ids) <= maxStep {
		w.proposeOne(&metav1.Command{Kind: &metav1.Command_ExpireUploads{ExpireUploads: c}})
	}
}
