package meta

import metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"

// Commands and rows identify the grant of a lock by its log index. A restore or a recovery can repeat indexes, so it starts
// a new series of fencing tokens at the wall time in microseconds. That is above all earlier tokens, even those that no
// surviving state records, if the clock has advanced by more than a microsecond for each log entry since the previous series
// began. Tokens stay below 2^53, and thus exact in JSON numbers, until the year 2255.
//
// Indexes are converted to tokens outside Apply, so that this also works for a restored state of an earlier cluster version.

// maxTokenSeries limits the stored series. The earlier ones serve only locks that are held across recoveries.
const maxTokenSeries = 16

// fencingKey is the key of the FencingTokens row. It is in a range that all releases know.
func fencingKey() []byte { return nameKey(nil, rangeSystem, "fencing") }

// FencingTokens converts the log indexes of grants to fencing tokens (CLUSTER-4).
type FencingTokens struct{ series []*metav1.TokenSeries }

// At returns the fencing token of the grant at a log index.
func (f FencingTokens) At(index uint64) uint64 {
	token := index
	for _, s := range f.series {
		if s.GetIndex() <= index {
			token = s.GetToken() + index - s.GetIndex()
		}
	}
	return token
}

// withSeries returns the row with a series that starts at the log index first. last is the last index of the surviving state.
func (f FencingTokens) withSeries(last, first uint64, wall int64) *metav1.FencingTokens {
	token := uint64(max(0, wall) / 1000)
	if token <= max(f.At(last), first) { // a clock is or was wrong
		token = f.At(last) + restoreIndexes
	}
	series := append(f.series, &metav1.TokenSeries{Index: first, Token: token})
	return &metav1.FencingTokens{Series: series[max(0, len(series)-maxTokenSeries):]}
}

func (r *rows) fencingTokens() FencingTokens {
	row := &metav1.FencingTokens{}
	r.read(fencingKey(), row)
	return FencingTokens{row.GetSeries()}
}

// FencingTokens returns the conversion for this state. It stays valid after the view is closed.
func (v *View) FencingTokens() (FencingTokens, error) {
	tokens := v.fencingTokens()
	return tokens, v.err
}

// LockGrant returns the log index of a lock's grant, or KIND_CONFLICT if the lock is not held with the fencing token.
func (v *View) LockGrant(name string, token uint64) (uint64, error) {
	row, tokens := v.lock(name), v.fencingTokens()
	if v.err != nil {
		return 0, v.err
	}
	if !isHeld(row, v.ClusterTime()) || tokens.At(row.GetToken()) != token {
		return 0, notHeld(name, token)
	}
	return row.GetToken(), nil
}

// startTokenSeries raises the fencing tokens above those of the log entries that a new incarnation has lost.
func (t *change) startTokenSeries() {
	if t.system.GetVersion() >= version12 {
		t.put(fencingKey(), t.fencingTokens().withSeries(t.index, t.index, t.wall))
	}
}

// RestoreWarnings returns the warnings for an operator who has restored a state with this system row.
func RestoreWarnings(system *metav1.System) []string {
	if system.GetVersion() >= version12 {
		return nil
	}
	return []string{"the upgrade is not finalized, and a rollback would lower the fencing tokens of locks: " +
		"if you use them, do not roll back, or reset the highest token in each protected system afterwards",
		"until the upgrade is finalized, the old cluster cannot detect revocations of the new one: keep clients away from it"}
}
