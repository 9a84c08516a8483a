package scrub

import (
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/pontoon-registry/pontoon/meta"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	// maxCounted limits Summary.Damaged.
	maxCounted = 10_000
	// pageLayers and maxImages limit the damaged layers in one status, and the images for each of them.
	pageLayers, maxImages = 50, 100
)

// faultNames holds the values of DamagedLayer.fault.
var faultNames = map[metav1.ScrubFault]string{
	metav1.ScrubFault_SCRUB_FAULT_MISSING: "missing",
	metav1.ScrubFault_SCRUB_FAULT_CORRUPT: "corrupt",
	metav1.ScrubFault_SCRUB_FAULT_ERROR:   "error",
}

// Summary is the state of the scrub, for metrics and health checks.
type Summary struct {
	// Enabled is true if scheduled passes advance. Active is true if they do, or a requested pass is running.
	Enabled, Active bool
	// OldestCheck is a time since which every layer has been checked or pushed. Before the first pass of an upgraded cluster
	// has finished, it is the time at which the scrub was first started, or zero.
	OldestCheck time.Time
	// Damaged counts the layers that could not be repaired, up to 10,000.
	Damaged int
	// Unreadable is true if some of those are not marked as lost, because they could not be checked.
	Unreadable bool
	// Problem explains why the current pass does not advance.
	Problem string
}

// Summary returns the state of the scrub in v.
func (s Schedule) Summary(v *meta.View) (Summary, error) {
	row, err := v.Scrub()
	if err != nil {
		return Summary{}, err
	}
	if row == nil {
		out := Summary{Enabled: s.On}
		system, err := v.System()
		if s.On && system.GetVersion() < meta.ScrubVersion {
			out.Problem = "the scrub starts when the upgrade is finalized: see `pontoon cluster finalize`"
		}
		return out, err
	}
	findings, _, err := v.ScrubFindings("", maxCounted)
	out := Summary{Enabled: s.Enabled(row), OldestCheck: time.Unix(0, slices.Min(row.GetChecked())), Damaged: len(findings)}
	out.Unreadable = slices.ContainsFunc(findings, func(f *metav1.ScrubFinding) bool {
		return f.GetFault() == metav1.ScrubFault_SCRUB_FAULT_ERROR
	})
	out.Active = out.Enabled || row.GetRunning().GetRequested()
	if out.Active {
		out.Problem = row.GetProblem()
	}
	return out, err
}

// Status returns the state of the scrub in v, with a page of the damaged layers after the given digest.
func (s Schedule) Status(v *meta.View, after meta.Digest) (*adminv1.ScrubStatus, error) {
	sum, err := s.Summary(v)
	if err != nil {
		return nil, err
	}
	row, _ := v.Scrub() // Summary has read it.
	out := &adminv1.ScrubStatus{Last: passToProto(row.GetLast()), Problem: sum.Problem, DamagedLayers: int64(sum.Damaged)}
	if sum.Enabled {
		out.Interval = durationpb.New(s.Interval)
	}
	if sum.Active {
		out.Running = passToProto(row.GetRunning())
	}
	if row.GetOnByDefault() || row.GetLast() != nil {
		out.OldestCheck = timestamppb.New(sum.OldestCheck)
	}
	findings, more, err := v.ScrubFindings(after, pageLayers)
	if err != nil {
		return nil, err
	}
	out.MoreDamaged = more
	for _, f := range findings {
		d := meta.Digest(f.GetDigest())
		l := &adminv1.DamagedLayer{
			Digest: d.String(),
			Store:  f.GetStore(),
			Key:    f.GetKey(),
			Fault:  faultNames[f.GetFault()],
			Error:  f.GetError(),
		}
		if l.Images, l.MoreImages, err = v.AffectedImages(d, maxImages); err != nil {
			return nil, err
		}
		out.Damaged = append(out.Damaged, l)
	}
	return out, nil
}

func passToProto(p *metav1.ScrubPass) *adminv1.ScrubPass {
	if p == nil {
		return nil
	}
	totals := p.GetTotals()
	out := &adminv1.ScrubPass{
		Index: p.GetStarted().GetIndex(), Started: timestamppb.New(time.Unix(0, p.GetStarted().GetWallTime())), Requested: p.GetRequested(),
		Percent: int32(p.GetCursor().GetSlice() * 100 / meta.ScrubSlices),
		Layers:  totals.GetLayers(), Bytes: totals.GetBytes(), Repaired: totals.GetRepaired(), Recopied: totals.GetRecopied(),
	}
	if p.GetEnded() != nil {
		out.Ended = timestamppb.New(time.Unix(0, p.GetEnded().GetWallTime()))
	}
	return out
}
