package drill

import (
	"bytes"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"

	"filippo.io/age"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// mistakes holds the operator's mistakes by name. Each applies to the site that is active at the time.
var mistakes = map[string]func(*pairRun){
	"store-unmounted":     func(r *pairRun) { r.unmount(r.active.store) },
	"store-emptied":       func(r *pairRun) { r.empty(r.active.store.volume) },
	"store-rolled-back":   func(r *pairRun) { r.rollBack(r.active.store.volume) },
	"store-full":          func(r *pairRun) { r.fill(r.active.store.volume) },
	"store-damaged":       func(r *pairRun) { r.damage(r.active.store.volume) },
	"replica-unmounted":   func(r *pairRun) { r.unmount(r.active.replica) },
	"replica-emptied":     func(r *pairRun) { r.empty(r.active.replica.volume) },
	"replica-rolled-back": func(r *pairRun) { r.rollBack(r.active.replica.volume) },
	"replica-full":        func(r *pairRun) { r.fill(r.active.replica.volume) },
	"replica-damaged":     func(r *pairRun) { r.damage(r.active.replica.volume) },
	"exchanged":           (*pairRun).exchange,
	"key-replaced":        (*pairRun).replaceKey,
	"data-from-yesterday": (*pairRun).revertData,
	"old-site-returns":    (*pairRun).failOverAndReturn,
	"old-node-recovered":  (*pairRun).recoverOldNode,
	"recovery-rehearsed":  (*pairRun).rehearseRecovery,
	"clone-booted":        (*pairRun).bootClone,
	"staging-copied":      (*pairRun).copyToStaging,
}

// remedy is a physical action that undoes a mistake. The operator takes it only when Pontoon prints matching advice.
type remedy struct {
	name   string
	advice *regexp.Regexp
	// volume is set if the mistake affects every site that uses this volume.
	volume volume
	apply  func()
}

func (m remedy) String() string { return m.name }

func (r *pairRun) allowRemedy(name, advice string, v volume, apply func()) {
	r.remedies = append(r.remedies, remedy{name, regexp.MustCompile("(?is)" + advice), v, apply})
}

// unmount leaves an empty, writable mount point, either under the running nodes or after a reboot. On S3, the server
// lacks the volume, and thus the bucket.
func (r *pairRun) unmount(m mountPoint) {
	if r.rng.IntN(2) == 0 {
		r.logf("the hosts reboot")
		r.active.kill()
	}
	bare := r.newVolume()
	if m == r.active.replica {
		r.bareReplica = bare
	}
	advice := `\bmount`
	if r.gateway != nil {
		bare = volume(bare.path("missing"))
		advice += `|check bucket|is the bucket \S+ right`
	}
	m.show(r.t, bare)
	r.active.start()
	r.allowRemedy("mount "+m.path, advice, "", func() { m.show(r.t, m.volume) })
}

func (r *pairRun) empty(v volume) {
	r.destroy(func() { v.replace(r.t, nil) })
}

func (r *pairRun) rollBack(v volume) {
	r.destroy(func() { v.replace(r.t, r.yesterday.volumes[v]) })
}

func (r *pairRun) fill(v volume) {
	r.whileStopped(func() { harness.MustFillDisk(r.t, string(v), 0) })
	r.allowRemedy("free space in "+string(v), `\b(free|add) (up )?space|quota is exceeded: raise it`, v, func() { harness.MustUnfillDisk(r.t, string(v)) })
}

// damage corrupts or deletes the layers of the first image and of another one, and a file of the backups. If both stores are damaged,
// the first image therefore has no copy left.
func (r *pairRun) damage(v volume) {
	other := r.images[1+r.rng.IntN(len(r.images)-1)]
	folder := []string{"/full/", "/log/"}[r.rng.IntN(2)]
	r.destroy(func() {
		tree := v.read(r.t)
		backup := ""
		for _, name := range slices.Sorted(maps.Keys(tree)) {
			if strings.Contains(name, folder) && strings.HasSuffix(name, ".zst") {
				backup = name
			}
		}
		// An interrupted attempt can leave a second file with a layer's bytes. That file is garbage, and must not count as a copy.
		var names []string
		for _, name := range slices.Sorted(maps.Keys(tree)) {
			if content := tree[name].content; bytes.Equal(content, r.images[0].layer()) || bytes.Equal(content, other.layer()) {
				names = append(names, name)
			}
		}
		for _, name := range append(names, backup) {
			deletes := r.rng.IntN(3) == 0
			switch {
			case name == "":
			case deletes:
				r.logf("deleting %s", name)
				harness.Must(r.t, os.Remove(v.path(name)))
			default:
				r.logf("corrupting %s", name)
				v.corrupt(r.t, name, tree[name])
			}
		}
		if _, err := os.Stat(v.path(fillerFile)); err == nil {
			harness.MustFillDisk(r.t, string(v), 0)
		}
	})
}

func (r *pairRun) exchange() {
	toggle := func() {
		r.active.exchanged = !r.active.exchanged
		r.active.restart()
	}
	toggle()
	r.allowRemedy("correct the configuration", `\bexchange`, "", toggle)
}

func (r *pairRun) replaceKey() {
	r.active.keys = []*age.X25519Identity{r.keys.replacement}
	r.active.restart()
	r.allowRemedy("put the key back", `identity ?file`, "", func() {
		for _, s := range []*site{r.active, r.standby} {
			s.keys = []*age.X25519Identity{r.keys.original, r.keys.replacement}
			s.restart()
		}
	})
}

// revertData returns all nodes to a snapshot of their disks.
func (r *pairRun) revertData() {
	r.revertDisks()
	r.active.start()
}

func (r *pairRun) revertDisks() {
	r.active.kill()
	r.destroy(func() {
		r.active.cloneDisks(r.yesterday)
		for _, image := range r.images {
			image.reverted = image.acked.After(r.yesterday.taken)
		}
	})
}

// recoverOldNode loses two nodes, and recovers the cluster from the third, which has been down since yesterday. The recovery must
// keep every image that a restorable backup has. Ownership is taken by the flag, by the printed steps, or after the other mistake.
func (r *pairRun) recoverOldNode() {
	s, n := r.active, r.active.nodes[0]
	r.revertDisks()
	for _, lost := range s.nodes[1:] {
		harness.Must(r.t, os.RemoveAll(s.path(lost.Name)))
	}
	command := "cluster recover --yes"
	if r.rng.IntN(3) == 0 {
		command += " --take-ownership"
	}
	out, err := r.command(n, command)
	if strings.Contains(out, "fix the cause, repeat this command") && len(r.remedies) > 0 {
		s.staysDown = true
		r.applyRemedy(0)
		s.staysDown = false
		out, err = r.command(n, command)
	}
	harness.Must(r.t, err)
	for _, image := range r.images {
		image.reverted = false
	}
	n.StartAllowingExit()
	r.logf("waiting for the recovered node: error %v", retry(trialTime, n.Ready))
	s.start()
	if r.rng.IntN(2) == 0 && len(r.remedies) == 0 { // The steps would confirm that an unmounted volume is the right store.
		r.takeSteps(n, out)
	}
	if len(r.applied) == 0 { // The next mistake needs a complete site.
		n.MustCLI("status", "--tolerance", "1", "--wait", "100s")
		harness.Must(r.t, retry(trialTime, func() error { return pullImages(n, r.images) }))
	}
}

// failOverAndReturn fails over during a power failure of the active site, which then starts again and still has clients. If an earlier
// mistake makes the standby refuse the failover, the old site stays the active one.
func (r *pairRun) failOverAndReturn() {
	old := r.active
	old.kill()
	r.checkNothingDeleted()
	replicated := r.readBackups(old.replica.volume)
	_, err := r.command(r.standby.nodes[0], "standby failover --yes")
	if err != nil && !r.needsOperator() {
		r.t.Fatalf("M2: %v", err)
	}
	if err != nil {
		old.start()
		return
	}
	r.former, r.active = old, r.standby
	r.remedies = slices.DeleteFunc(r.remedies, func(m remedy) bool { return m.volume != old.replica.volume })
	for _, image := range r.images {
		image.stranded = !slices.Contains(image.copies, old.replica.volume) || !strings.Contains(string(replicated), image.tag)
		image.reverted = false
	}
	old.start()
	r.pushImages(old, 2)
	r.startStandby("second-standby")
	if r.lastMistake.IsZero() { // The next mistake needs a complete site with existing data.
		r.active.nodes[0].MustCLI("status", "--tolerance", "1", "--wait", "100s")
		r.active.nodes[0].MustCLI("storage", "status", "--wait", "100s")
		r.yesterday = r.capture()
		r.mustPushImages(2)
	}
}
