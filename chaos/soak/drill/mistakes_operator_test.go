package drill

import (
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

const (
	// adviceTime limits the whole recovery.
	adviceTime = 3 * time.Minute
	// repeatAfter is how long the operator waits before repeating a command.
	repeatAfter = 20 * time.Second
	// remedyTime is how long the operator waits after a physical action before reading the status again.
	remedyTime = 6 * time.Second
)

var (
	// quotedCommand matches a command in advice. A command with a placeholder in capitals does not match.
	quotedCommand = regexp.MustCompile("(?m)(?:`|run: )pontoon ([a-z0-9 -]+)(?:[`.:;]|$)")
	// stepCommand matches a command that ends a line in the steps that a restore prints, which `pontoon serve` does not.
	stepCommand = regexp.MustCompile("(?m)(?:^ +|: `)pontoon ([a-z0-9 -]+?)(?: --config [^`\n]+)?`?$")
	// intactIndex matches the point up to which a damaged backup can be restored.
	intactIndex = regexp.MustCompile(`restore to index (\d+)`)
	// namedStore matches the store in which another history was found.
	namedStore = regexp.MustCompile(`the (primary store|replica)`)
	// showsStatus matches the commands that add nothing to the status.
	showsStatus = regexp.MustCompile(`^(status|doctor|(storage|gc|standby) status|cluster members)|--help`)
)

// operator acts only on what Pontoon prints.
type operator struct {
	*pairRun
	lastRun map[string]time.Time
	logged  map[string]bool
}

// followAdvice follows the advice until the status shows no problem and every loss as survivable (M3). By then, Pontoon must have
// asked for each mistake to be undone that can be undone.
func (r *pairRun) followAdvice() {
	o := operator{r, map[string]time.Time{}, map[string]bool{}}
	for began := time.Now(); ; harness.Sleep(r.t.Context(), 2*time.Second) {
		unpushed := o.pushAbandonedImages()
		status := r.status()
		problems := append(status.problems(), unpushed...)
		if len(problems) == 0 {
			problems = r.standbyProblems()
		}
		if len(problems) == 0 && len(r.remedies) == 0 {
			r.logf("no problem is left; lost images: %v", status.Protection.LostImages)
			return
		}
		advice := slices.Concat(problems, status.Advice)
		if harness.Stalls.Elapsed(began) > adviceTime {
			r.t.Fatalf("M3: the advice did not restore the protection; it never asked for %v:\n%s", r.remedies, strings.Join(advice, "\n"))
		}
		o.logNew(advice)
		if !o.act(advice, 0) {
			o.pushLostImages(status, advice)
		}
		r.checkNothingDeleted()
	}
}

func (r *pairRun) standbyProblems() []string {
	out, err := runCLI(r.standby.nodes[0], "standby status")
	if err != nil || strings.Contains(out, "\nproblem") {
		return []string{"standby: " + out}
	}
	return nil
}

var numbers = regexp.MustCompile(`\w*\d\w*`)

func (o operator) logNew(advice []string) {
	for _, text := range advice {
		key := numbers.ReplaceAllString(text, "")
		if !o.logged[key] {
			o.logged[key] = true
			o.logf("status: %s", text)
		}
	}
}

// act takes one step of the advice, and reports whether there was one. Physical actions come first, because advice such as "mount
// the store, or confirm that it is lost" leaves that choice to the operator. depth counts the commands that led to this advice.
func (o operator) act(advice []string, depth int) bool {
	for i, m := range o.remedies {
		if slices.ContainsFunc(advice, m.advice.MatchString) {
			o.applyRemedy(i)
			harness.Sleep(o.t.Context(), remedyTime)
			return true
		}
	}
	for _, text := range advice {
		for _, match := range quotedCommand.FindAllStringSubmatch(text, -1) {
			command := match[1]
			if showsStatus.MatchString(command) || time.Since(o.lastRun[command]) < repeatAfter {
				continue
			}
			if strings.Contains(command, "--new-store") && !strings.Contains(o.pair, "-emptied") {
				continue // The advice offers this only for a store that is permanently lost.
			}
			if strings.Contains(command, "--discard-newer") && o.lacksImages() {
				if strings.Contains(text, "two histories") {
					return o.keepOtherHistory(text)
				}
				continue
			}
			if strings.HasPrefix(command, "backup restore") {
				o.restore(command, strings.Contains(text, "move the settings under replica to storage"))
				return true
			}
			out, _ := o.command(o.active.nodes[0], command) // The output of a failed command is advice too.
			o.lastRun[command] = time.Now()
			if depth < 2 {
				o.act([]string{out}, depth+1)
			}
			return true
		}
	}
	return false
}

func (r *pairRun) applyRemedy(i int) {
	m := r.remedies[i]
	r.logf("remedy: %s", m)
	r.remedies = slices.Delete(r.remedies, i, i+1)
	m.apply()
}

// lacksImages reports whether a backup has acknowledged images that the nodes lack. The operator never discards those.
func (o operator) lacksImages() bool {
	return slices.ContainsFunc(o.images, func(i *ackedImage) bool { return i.reverted && !i.untraceable && !i.stranded })
}

// keepOtherHistory follows the manual's procedure for two histories, and reports whether it could begin.
func (o operator) keepOtherHistory(problem string) bool {
	cluster := o.status().Cluster.ID
	if cluster == "" {
		return false
	}
	for _, image := range o.images {
		image.abandoned = image.acked.After(o.yesterday.taken) && !image.reverted
	}
	o.restore("backup restore latest --cluster "+cluster, namedStore.FindString(problem) == "the replica")
	return true
}

// pushAbandonedImages pushes the images that only the abandoned history had, and returns the errors.
func (o operator) pushAbandonedImages() (failures []string) {
	for _, image := range o.images {
		if !image.abandoned {
			continue
		}
		if err := image.push(o.active.nodes[0]); err != nil {
			failures = append(failures, err.Error())
		}
	}
	return failures
}

// takeSteps runs the commands that a restore or a recovery has printed, and returns the result of each.
func (r *pairRun) takeSteps(n *harness.Node, output string) (results []error) {
	for _, step := range stepCommand.FindAllStringSubmatch(output, -1) {
		_, err := r.command(n, step[1])
		results = append(results, err)
	}
	return results
}

// command runs a command and logs its output. If the command fails and asks for a confirming flag, it is repeated with that flag.
func (r *pairRun) command(n *harness.Node, command string) (string, error) {
	out, err := runCLI(n, command)
	for _, flag := range []string{"--yes", "--accept-missing"} {
		if err != nil && strings.Contains(out, flag) && !strings.Contains(command, flag) && !strings.Contains(out, "unknown flag") {
			return r.command(n, command+" "+flag)
		}
	}
	r.logf("$ pontoon %s\n%s", command, out)
	return out, err
}

// restore replaces the cluster with a restored one, and takes the steps that the restore prints.
func (o operator) restore(command string, fromReplica bool) {
	if !o.mayRejectPushes() {
		o.t.Fatal("M4: the advice is to replace a cluster that has the newest state")
	}
	s := o.active
	s.wipe()
	if fromReplica {
		o.logf("the replica becomes the store, with a new replica and a new standby")
		s.store = s.replica
		o.replaceReplica()
	}
	out := o.restoreFirstNode(command)
	s.nodes[0].Start()
	s.nodes[0].WaitReady()
	s.start()
	o.takeSteps(s.nodes[0], out) // If a step fails, the status asks for it again.
	for _, image := range o.images {
		image.reverted = false
	}
}

// replaceReplica configures an empty replica, and starts a new standby for it.
func (r *pairRun) replaceReplica() {
	r.standby.wipe()
	r.active.replica = r.mount(r.active, "c", r.newVolume())
	r.active.configure()
	r.startStandby("new-standby")
}

// restoreFirstNode runs a restore, and after a failure the alternatives that it suggests. It returns the output of the last one.
func (o operator) restoreFirstNode(command string) string {
	n := o.active.nodes[0]
	first, err := o.command(n, command)
	if err != nil && strings.Contains(first, "--identity FILE") {
		command += " --identity " + o.active.path("offline.key")
		first, err = o.command(n, command)
	}
	out := first
	if other := quotedCommand.FindStringSubmatch(first); err != nil && other != nil {
		out, err = o.command(n, other[1])
	}
	if index := intactIndex.FindStringSubmatch(first); err != nil && index != nil {
		out, err = o.command(n, command+" --to "+index[1])
	}
	if err != nil {
		o.t.Fatal("M3: the advised restore failed")
	}
	return out
}

// pushLostImages pushes the images that the status names as lost, if the advice says so. It does not push an image that has a copy.
func (o operator) pushLostImages(status siteStatus, advice []string) {
	if !strings.Contains(strings.Join(advice, "\n"), "push") {
		return
	}
	for _, image := range o.images {
		if image.destroyed && slices.Contains(status.Protection.LostImages, image.String()) {
			o.logf("pushing the lost image %s again: error %v", image, image.push(o.active.nodes[0]))
		}
	}
}
