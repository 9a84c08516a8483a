package check

import "time"

// Facts holds the operations and other observations of a run. Checks whose input is empty are skipped.
type Facts struct {
	Operations []Operation
	// Held lists further manifests that must exist: the result of HeldBy for operations that are no longer in Operations.
	Held []Held
	// Images lists the blobs that each pushed manifest references.
	Images []Image
	// Nodes lists the nodes that must serve every held manifest. Contents holds their responses at the end of the run.
	Nodes    []string
	Contents []Content
	// Visible lists the images that clients can reach at the end of the run, and Objects the layers in the bucket at that
	// time. BucketRead means that Objects is complete, so that an empty list means an empty bucket.
	Visible    []Image
	Objects    []Object
	BucketRead bool
	States     []State
	Leaders    []Leader
	// Writes lists all TagPut operations, including those that are no longer in Operations.
	Writes []Operation
	// Effects is the cluster's event log, in order. EffectsTrimmed means that its oldest events have been dropped.
	Effects        []Effect
	EffectsTrimmed bool
	Absences       []Absence
	Recoveries     []Recovery
	Before         []Gauge
	After          []Gauge
	Losses         []Loss
	Bounds         Bounds
}

// Bounds holds the limits that the invariants allow.
type Bounds struct {
	// Stale is the maximum age of the state behind a response with a Warning header (cluster.reads.offline). The default
	// is one hour.
	Stale time.Duration
	// Leak is how long an unreferenced layer may stay in the bucket: the grace period, the deletion delay and a few
	// collection cycles. Zero disables the check.
	Leak time.Duration
	// Heal is how long a node may stay unhealthy after the last fault. The default is 10 seconds.
	Heal time.Duration
	// Bands limits the growth of each gauge, by name.
	Bands map[string]Band
}

// Band limits a gauge to Factor times its initial value, plus More.
type Band struct{ Factor, More float64 }

// Held identifies a manifest that must exist because it was pushed successfully and not deleted afterwards.
type Held struct{ Repo, Digest string }

// Image is a manifest and the blobs that it references.
type Image struct {
	Repo, Digest string
	Blobs        []string
}

// Content is a node's response to a request for a digest. Bytes is the digest of the body, or empty for "not found".
type Content struct {
	Node, Repo, Digest string
	Bytes              string
	Error              string
}

// Object is an object in the bucket. Digest is computed from its bytes. For an unreferenced object, Idle is the time
// since the last request that may have referenced or released it, not the time since it was written.
type Object struct {
	Key, Digest string
	Idle        time.Duration
}

// State is the applied index and state hash that a ready node reports. Node is its identity, which changes if it is
// wiped.
type State struct {
	Node  string
	At    time.Duration
	Index uint64
	Hash  string // empty if not reported
}

// Leader records that a node became the leader of a term.
type Leader struct {
	Term uint64
	Node string
}

// Effect is a change as recorded in the cluster's event log.
type Effect struct {
	Request string // empty if no request caused the change
	Kind    Kind   // TagPut, or the event's own type name
	Repo    string // empty if the change concerns no repository
	Tag     string
	Digest  string // the digest that was added or removed
	Subject string // the subject of a change that is not content, such as a lock
}

// Absence is a period when a node was not a member, from the response to its removal until it was asked to rejoin.
type Absence struct {
	Node        string
	From, Until time.Duration
}

// Recovery describes a node after the last fault: the time until it was healthy, the result of a write through it, and
// the number of log entries that it had not applied at the end.
type Recovery struct {
	Node    string
	Healthy time.Duration
	Write   string // the write's error, or empty on success
	Lag     uint64
}

// Gauge is a node's resource measurement, taken while no fault is active.
type Gauge struct {
	Node, Name string
	Value      float64
}

// Loss is a period without a quorum, and the nodes that ran throughout it.
type Loss struct {
	From, Until time.Duration
	Live        []string
}

// CheckInvariants checks invariants I1 to I13 and returns their findings. Audit checks I14, and CheckPolicies I16 to I20.
// chaos/RECORD.md defines these labels.
func CheckInvariants(f *Facts) []Finding {
	bounds := f.Bounds
	if bounds.Stale == 0 {
		bounds.Stale = time.Hour
	}
	if bounds.Heal == 0 {
		bounds.Heal = 10 * time.Second
	}
	return []Finding{
		checkPushesServed(f),
		checkLayersExist(f),
		checkDigestsMatch(f.Operations),
		checkNoLeaks(f, bounds.Leak),
		checkStatesEqual(f.States),
		checkNodeIndexes(f.States),
		checkResponseRevisions(f.Operations),
		checkStaleness(f.Operations, bounds.Stale),
		checkSingleLeader(f.Leaders),
		checkSingleEffect(f),
		checkWriteEffects(f),
		checkRemovedNodes(f.Operations, f.Absences),
		checkRecovery(f.Recoveries, bounds.Heal),
		checkResourceUse(f.Before, f.After, bounds.Bands),
		checkReadsWithoutQuorum(f.Operations, f.Losses),
	}
}
