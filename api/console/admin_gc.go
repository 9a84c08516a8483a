package console

import (
	"maps"
	"slices"

	"github.com/pontoon-registry/pontoon/api/words"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

func (c *Console) collection(v *visit, at place) (*page, error) {
	state, err := invoke(v, c.api.Collection.GetCollection, &adminv1.GetCollectionRequest{})
	if err != nil {
		return nil, err
	}
	res, err := invoke(v, c.api.Collection.ListCycles, &adminv1.ListCyclesRequest{})
	history := &table{Key: "gc.history", Empty: "gc.history.none", Columns: []column{
		{Key: "admin.time"},
		{Key: "audit.outcome", Text: true},
		{Key: "gc.requested_by", Wide: true},
		{Key: "gc.duration", Number: true, Wide: true},
		{Key: "gc.marked", Number: true, Wide: true},
		{Key: "gc.freed", Number: true},
	}}
	for _, cycle := range res.GetCycles() {
		n, outcome, by := cycle.GetCount(), warn, plain(cycle.GetRequestedBy())
		if cycle.GetOutcome() == metav1.CycleOutcome_CYCLE_OUTCOME_DONE {
			outcome = good
		}
		if by == nil {
			by = muted(tr("cluster.gc.schedule"))
		}
		history.add("", []element{
			dated(cycle.GetEnded()),
			stacked{badge(outcome, tr("cluster.outcome."+words.Outcome(cycle.GetOutcome()))), muted(english(cycle.GetTrouble()))},
			by,
			plain(words.Took(cycle)),
			byteSize(n.GetCondemnedBytes()),
			byteSize(n.GetDeletedBytes() + n.GetOrphanBytes()),
		})
	}
	return &page{
		Help: tr("gc.intro"),
		Actions: []action{
			{Key: "cluster.again", Icon: "history", Href: at.URL},
			{Key: "space.title", Icon: "chart", Href: storagePath},
			{Key: "gc.plan", ID: "dry-run", Href: at.link("plan")},
		},
		Body: []element{
			section{Title: tr("cluster.status"), Body: []element{partOf("collection", &collectionState{state}), c.runCycleForm(v, at)}},
			section{Title: tr("gc.history"), Body: []element{history}},
		},
	}, err
}

func (c *Console) runCycleForm(v *visit, at place) element {
	return when(!at.readOnly(), &inputForm{ID: "run-gc", Key: "gc.run", Do: func() error {
		keepReading := func(*adminv1.RunCycleResponse) bool { return true }
		if err := invokeStream(v, c.api.Collection.RunCycle, &adminv1.RunCycleRequest{}, keepReading); err != nil {
			return err
		}
		return v.done(at.URL, "gc.requested")
	}})
}

func (c *Console) collectionPlan(v *visit, at place) (*page, error) {
	items := &table{Key: "gc.items", Columns: []column{
		{Key: "gc.object"}, {Key: "audit.action"}, {Key: "look.size", Number: true}, {Key: "admin.check.reason", Text: true, Wide: true},
	}}
	var sum *adminv1.PlanSum
	var omitted int
	err := invokeStream(v, c.api.Collection.PlanCycle, &adminv1.PlanCycleRequest{}, func(res *adminv1.PlanCycleResponse) bool {
		switch item := res.GetItem(); {
		case item == nil:
			sum = res.GetSum()
		case len(items.Rows) == listRows:
			omitted++
		default:
			object := group{plain(item.GetRepository()), shortened(item.GetDigest()), when(item.GetDigest() == "", code(item.GetKey()))}
			items.add("", []element{object, tr("gc.action." + item.GetAction()), byteSize(item.GetBytes()), english(item.GetReason())})
		}
		return true
	})
	totals := &table{
		Key:     "gc.plan",
		Empty:   "gc.plan.none",
		Columns: []column{{Key: "audit.action"}, {Key: "gc.count", Number: true}, {Key: "look.size", Number: true}},
	}
	for _, name := range slices.Sorted(maps.Keys(sum.GetTotals())) {
		total := sum.GetTotals()[name]
		totals.add("", []element{tr("gc.action." + name), number(total.GetCount()), byteSize(total.GetBytes())})
	}
	return &page{Title: v.text("gc.plan"), Help: tr("gc.plan.help"), Body: []element{
		note(warn, english(sum.GetProblem())),
		totals,
		when(len(items.Rows) > 0, section{
			Title: tr("gc.items"),
			Help:  when(omitted > 0, tr("gc.omitted", number(omitted))),
			Body:  []element{items},
		}),
	}, Actions: []action{{Key: "gc.run", Primary: true, Post: "run-gc", Href: at.URL, Hidden: at.readOnly()}}}, err
}

// collectionState is the state of garbage collection.
type collectionState struct{ *adminv1.GetCollectionResponse }

// Phase returns the phase of the running cycle, as the last element of a translation key.
func (s *collectionState) Phase() string { return words.Phase(s.GetRunning().GetPhase()) }

// Outcome returns the outcome of the last cycle, as the last element of a translation key.
func (s *collectionState) Outcome() string { return words.Outcome(s.GetLast().GetOutcome()) }

// Duration returns the duration of the last cycle.
func (s *collectionState) Duration() string { return words.Took(s.GetLast()) }
