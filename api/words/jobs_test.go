package words

import (
	"slices"
	"testing"
	"time"

	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

func TestAJobProblemIsPrintedOnce(t *testing.T) {
	problems := []*adminv1.JobProblem{{Message: "the volume is missing", Advice: "mount it"}}
	jobs := []*adminv1.JobHealth{{Name: "store", Node: "a", Problems: problems}, {Name: "store", Node: "b", Problems: problems}}
	problem, fix := Line{"problem", "the volume is missing (job store on a, b)"}, Line{"fix", "mount it"}
	check, merged := Line{"problem", "store: the volume is missing"}, Line{"problem", "store: " + problem.Text}
	other := Line{"advice", "a quota is full"}
	for name, c := range map[string]struct{ lines, want Lines }{
		"several nodes":     {Lines{other}, Lines{other, problem, fix}},
		"a check":           {Lines{check, other}, Lines{merged, fix, other}},
		"a notice":          {Lines{{"advice", "the volume is missing"}}, Lines{problem, fix}},
		"a shorter notice":  {Lines{{"advice", "volume is missing"}}, Lines{problem, fix}},
		"notice and check":  {Lines{{"advice", "the volume is missing"}, check}, Lines{merged, fix}},
		"an unrelated line": {Lines{{"store", "volume"}}, Lines{{"store", "volume"}, problem, fix}},
	} {
		if got := WithJobProblems(c.lines, jobs); !slices.Equal(got, c.want) {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

func TestJobsWithTheSameProblemKeepTheirAdvice(t *testing.T) {
	got := JobProblems([]*adminv1.JobHealth{
		{Name: "gc", Problems: []*adminv1.JobProblem{{Message: "overdue", Advice: "check the store"}}},
		{Name: "webhooks", Problems: []*adminv1.JobProblem{{Message: "overdue", Advice: "check the receiver"}}},
	})
	if len(got) != 1 || got[0].Advice != "check the store; check the receiver" {
		t.Errorf("got %q", got)
	}
}

func TestANoticeIsMergedByOrigin(t *testing.T) {
	type origin = adminv1.ProblemOrigin
	const message, later, part = "denied, request ID 1", "denied, request ID 2", "denied"
	ids := []string{"webhooks"}
	for name, c := range map[string]struct {
		id, text string
		origin   *origin
		merged   bool
	}{
		"another request ID":     {"webhooks", later, &origin{Ids: ids, Resource: "webhook/a"}, true},
		"another resource":       {"webhooks", part, &origin{Ids: ids, Resource: "webhook/b"}, false},
		"another node":           {"webhooks", part, &origin{Ids: ids, Node: "b"}, false},
		"no job reports it":      {"webhooks", part, &origin{}, false},
		"an identical text":      {"webhooks", message, &origin{}, true},
		"an older node's notice": {"webhooks", part, nil, true},
		"an older node's job":    {"", part, &origin{Ids: ids}, true},
	} {
		problem := &adminv1.JobProblem{Id: c.id, Resource: "webhook/a", Message: message}
		got := Status(&adminv1.GetStatusResponse{
			Advice: []string{c.text}, Notices: []*adminv1.Notice{{Text: c.text, Origin: c.origin}},
			Jobs: []*adminv1.JobHealth{{Name: "webhooks", Node: "a", Problems: []*adminv1.JobProblem{problem}}},
		}, time.Time{}, nil)
		merged := !slices.Contains(got, Line{"advice", c.text})
		if merged != c.merged || !slices.Contains(got, Line{"problem", message + " (job webhooks on a)"}) {
			t.Errorf("%s: got %q, want merged: %v", name, got, c.merged)
		}
	}
}
