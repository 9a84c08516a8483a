// Package jobs describes the background jobs, and collects their health from the nodes of a cluster. The status commands,
// `pontoon doctor`, the console and the job metrics all show its lists.
//
// # Adding a job
//
//  1. Write a func(context.Context) error that runs until its context ends, can be called again, and reports through [health].
//  2. Register it under a literal name, in a component of cmd/internal/server/components.go: with addLeaderJob, as openLifecycle
//     does, or with addNodeJob if every node runs it. A leader job that fails is retried. A node job that fails stops the node.
//  3. Add its row to table.go. The row ends with two rules from pause.go: "waits, waits" if the job deletes images or sends data to other
//     systems. The job needs no check of its own, because the server cancels it while [MayRun] is false.
//  4. Run `go test ./cmd/internal/jobs`. It prints the row that deploy/docs/reference/restored-state.md needs if the job pauses.
//
// # Guarantees
//
//   - Collecting needs no quorum. It calls each member at most once, and waits at most one second.
//   - If the leader's jobs cannot be listed, that is a problem, unless the leader's release has no job health.
//   - Every problem has advice. Both are single lines of limited length, without recognizable secrets.
//
// # Non-guarantees
//
//   - The jobs of unreachable followers, and of nodes with an older release, are not listed.
package jobs

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"
	"unicode/utf8"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/pontoon-registry/pontoon/api/redact"
	"github.com/pontoon-registry/pontoon/meta/health"
	"github.com/pontoon-registry/pontoon/meta/units"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

const (
	// maxProblems is how many problems of one job are listed.
	maxProblems = 10
	// maxTextLength limits a message or advice, in characters, because errors can quote a server's response.
	maxTextLength = 1000
)

// Local returns the health of the jobs in registry, which run on the named node.
func Local(ctx context.Context, registry *health.Registry, node string) (out []*adminv1.JobHealth) {
	for _, s := range registry.Status(ctx) {
		out = append(out, describe(s, node))
	}
	return out
}

func describe(s health.Status, node string) *adminv1.JobHealth {
	kind := table[s.Name]
	advice := cmp.Or(kind.advice, readLog)
	out := &adminv1.JobHealth{
		Name:        s.Name,
		Description: kind.description,
		Node:        node,
		Leader:      s.Leader,
		LastSuccess: timestamp(s.LastSuccess),
		Due:         timestamp(s.Due),
	}
	for _, p := range s.Problems[:min(len(s.Problems), maxProblems)] {
		out.Problems = append(out.Problems, &adminv1.JobProblem{
			Message: oneLine(p.Message), Advice: oneLine(cmp.Or(p.Advice, advice)),
			Id: cmp.Or(p.ID, s.Name), Resource: cmp.Or(p.Resource, resources[s.Name]),
		})
	}
	if more := len(s.Problems) - maxProblems; more > 0 {
		out.Problems = append(out.Problems, &adminv1.JobProblem{
			Message: fmt.Sprintf("more problems are not listed (%d)", more),
			Advice:  advice, Id: s.Name, Resource: resources[s.Name],
		})
	}
	return out
}

func timestamp(t time.Time) *timestamppb.Timestamp {
	if t.IsZero() {
		return nil
	}
	return timestamppb.New(t)
}

// oneLine also makes text valid UTF-8, without which the whole response could not be encoded.
func oneLine(text string) string {
	text = units.Escape(strings.ReplaceAll(redact.Text(text), "\n", "; "))
	if utf8.RuneCountInString(text) > maxTextLength {
		return fmt.Sprintf("%.*s…", maxTextLength-1, text)
	}
	return text
}

// OfStorage returns the jobs that check, copy or back up stored data.
func OfStorage(all []*adminv1.JobHealth) (out []*adminv1.JobHealth) {
	for _, job := range all {
		if table[job.GetName()].flags&storage != 0 {
			out = append(out, job)
		}
	}
	return out
}

// OnlyWarns reports whether `pontoon doctor` shows the problems of the named job as warnings.
func OnlyWarns(name string) bool { return table[name].flags&warns != 0 }
