package doctor

import (
	"encoding/json"

	"google.golang.org/protobuf/encoding/protojson"

	"github.com/pontoon-registry/pontoon/cluster/standby"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

// StandbyStatus is the status that a standby node reports on its admin socket.
type StandbyStatus struct {
	standby.Status
	Jobs jobList `json:"jobs"`
	// Notices names the configured settings that have no effect on a standby, or that differ from the primary site.
	Notices []string `json:"notices"`
}

// jobList has the JSON form of the jobs in `pontoon status`.
type jobList []*adminv1.JobHealth

// MarshalJSON implements json.Marshaler.
func (l jobList) MarshalJSON() (_ []byte, err error) {
	encoded := make([]json.RawMessage, len(l))
	for i, job := range l {
		encoded[i], err = protojson.MarshalOptions{EmitUnpopulated: true}.Marshal(job)
		if err != nil {
			return nil, err
		}
	}
	return json.Marshal(encoded)
}

// UnmarshalJSON implements json.Unmarshaler.
func (l *jobList) UnmarshalJSON(body []byte) error {
	var status adminv1.GetStatusResponse
	err := protojson.UnmarshalOptions{DiscardUnknown: true}.Unmarshal([]byte(`{"jobs":`+string(body)+"}"), &status)
	*l = status.GetJobs()
	return err
}

func diagnoseStandby(s *StandbyStatus) findings {
	out, level := ok("standby", "follows cluster %s, and serves pulls", s.Cluster), LevelWarning
	if !s.Serving {
		level = LevelProblem
	}
	for _, n := range s.ProblemNotices() {
		out = append(out, newFinding(level, "standby", "%s", n.GetText()).withOrigin(n.GetOrigin())...)
	}
	return out.withJobs(s.Jobs)
}
