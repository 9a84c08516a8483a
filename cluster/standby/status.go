package standby

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/pontoon-registry/pontoon/cluster"
	"github.com/pontoon-registry/pontoon/cluster/backup"
	"github.com/pontoon-registry/pontoon/cluster/replica"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/health"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

const (
	// maxSilence is how long a marker may stay unchanged, in addition to the idle time that it announces.
	maxSilence = 2 * time.Minute
	// maxFailoverTime is the age at which another node's failover is reported as unfinished.
	maxFailoverTime = time.Minute
	primaryAdvice   = "see `pontoon storage status` at the primary site"
)

var errRolledBack = withAdvice("the replica is older than this node's state, so it was rolled back and may lack layers",
	"check that both sites use the current replica; "+primaryAdvice)

// Status describes a standby node.
type Status struct {
	// Cluster is the followed cluster. Index and Time are the moment of its history that the node has. They are empty until a
	// state has been loaded.
	Cluster string    `json:"cluster"`
	Index   uint64    `json:"index"`
	Time    time.Time `json:"time,omitzero"`
	// Serving is true if the node serves pulls. Problems explains why it does not, or why it cannot follow.
	Serving  bool     `json:"serving"`
	Problems []string `json:"problems"`
	// ProblemIDs maps entries of Problems to the IDs under which jobs report the same errors.
	ProblemIDs map[string][]string `json:"problemIds,omitempty"`
}

// ProblemNotices returns the problems with their origins.
func (s Status) ProblemNotices() (out []*adminv1.Notice) {
	for _, text := range s.Problems {
		out = append(out, &adminv1.Notice{Text: text, Origin: &adminv1.ProblemOrigin{Ids: s.ProblemIDs[text]}})
	}
	return out
}

// Status returns the current status. It does not contact the store.
func (s *Standby) Status() Status {
	readyErr, layersErr := s.Ready(context.Background()), s.checkUnserved(context.Background())
	s.mu.Lock()
	defer s.mu.Unlock()
	out := Status{Serving: readyErr == nil, Problems: []string{}, ProblemIDs: map[string][]string{}}
	if s.current != nil {
		out.Cluster, out.Time = s.current.source.Cluster, s.asOf.UTC()
		out.Index, _ = s.current.Applied()
	}
	add := func(id string, err error) {
		if err != nil {
			out.Problems = append(out.Problems, err.Error())
			out.ProblemIDs[err.Error()] = []string{id}
		}
	}
	add("standby-not-serving", readyErr)
	add("standby", s.problem)
	add("standby-layers", layersErr)
	for _, warning := range s.warnings {
		add("standby-warning", warning)
	}
	return out
}

// Ready returns nil if the node serves pulls.
func (s *Standby) Ready(ctx context.Context) error {
	return s.View(ctx, meta.Read{}, func(*meta.View) error { return nil })
}

// Check returns the error of the last attempt to follow the replica, and the problems that its marker has shown.
func (s *Standby) Check(context.Context) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return errors.Join(s.problem, errors.Join(s.warnings...))
}

// checkCurrent returns the warnings, and an error if the state is too old. Loading the first state is not a problem.
func (s *Standby) checkCurrent(ctx context.Context) error {
	s.mu.Lock()
	loaded := s.current != nil
	var warnings error
	for _, warning := range s.warnings {
		warnings = errors.Join(warnings, health.Identify(warning, "standby-warning", ""))
	}
	s.mu.Unlock()
	if !loaded {
		return warnings
	}
	notServing := health.Identify(s.Ready(ctx), "standby-not-serving", "")
	return errors.Join(health.Advise(notServing, primaryAdvice), warnings)
}

// checkMarker returns the most important problem that a readable marker shows.
func (s *Standby) checkMarker(m replica.Marker) error {
	switch f := m.Failover; {
	case f != nil && f.Node != s.cfg.Node && time.Since(f.Time) < maxFailoverTime:
		return nil
	case f != nil:
		return withAdvice(fmt.Sprintf("the failover that node %.64q began at %s did not finish", f.Node, f.Time.Format(time.RFC3339)),
			"unless it is still running, run `pontoon standby failover --force` on one standby node")
	case m.Complete.Index == 0:
		return errIncomplete
	case s.current.isAhead(m):
		return errRolledBack
	case time.Since(m.Written) > maxSilence+m.Idle:
		return withAdvice("the primary site has not updated the replica since "+m.Written.UTC().Format(time.RFC3339), primaryAdvice)
	}
	return nil
}

// checkJoined returns an error unless this node is a member of the cluster that a failover has created.
func (s *Standby) checkJoined(f *replica.Failover) error {
	if errors.Is(cluster.HasState(s.cfg.DataDir), cluster.ErrHasState) {
		return nil
	}
	return withAdvice(fmt.Sprintf("node %.64q has failed over, and this node no longer receives changes", f.Node),
		"it must join that node with cluster.join")
}

// setWarnings replaces the warnings, and logs the new ones. It ignores nil errors.
func (s *Standby) setWarnings(ctx context.Context, warnings []error) {
	warnings = slices.DeleteFunc(warnings, func(err error) bool { return err == nil })
	for _, w := range warnings {
		if !slices.ContainsFunc(s.warnings, func(old error) bool { return old.Error() == w.Error() }) {
			s.cfg.Log.WarnContext(ctx, w.Error())
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.warnings = warnings
}

// withAdvice returns an error whose text includes the advice, for readers of the log and of the failover's output.
func withAdvice(problem, advice string) error {
	return health.Advise(errors.New(problem+": "+advice), advice)
}

// advise adds advice to an error about damaged backups.
func advise(err error) error {
	if backup.IsLost(err) {
		return health.Advise(err, "run `pontoon backup save` at the primary site")
	}
	return err
}
