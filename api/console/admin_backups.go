package console

import (
	"cmp"
	"slices"

	"github.com/pontoon-registry/pontoon/api/words"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// listBackups returns the backups, newest first.
func (c *Console) listBackups(v *visit) ([]*adminv1.Snapshot, error) {
	res, err := invoke(v, c.api.Snapshot.ListSnapshots, &adminv1.ListSnapshotsRequest{})
	all := res.GetSnapshots()
	slices.SortStableFunc(all, func(a, b *adminv1.Snapshot) int { return b.GetOpened().AsTime().Compare(a.GetOpened().AsTime()) })
	return all, err
}

func (c *Console) backups(v *visit, at place) (*page, error) {
	all, err := c.listBackups(v)
	if err != nil {
		return nil, err
	}
	list := &table{Key: "tab.backups", Empty: "backup.none", Columns: []column{
		{Key: "admin.time"},
		{Key: "act.state"},
		{Key: "look.size", Number: true, Wide: true},
		{Key: "backup.place", Wide: true},
		{Key: "backup.id", Wide: true},
	}}
	all, list.Pager = pageOf(v, all)
	for _, s := range all {
		state := neutral
		if s.GetState() == metav1.BackupState_BACKUP_STATE_COMPLETE {
			state = good
		}
		list.add("", []element{
			dated(cmp.Or(s.GetTime(), s.GetOpened())),
			group{
				badge(state, tr("cluster.backup_state."+words.BackupState(s.GetState()))),
				when(s.GetHold(), badge(info, tr("backup.held"))),
			},
			when(s.GetIndex() > 0, byteSize(s.GetSize())),
			english(s.GetPlace()),
			code(s.GetId()),
		})
	}
	save := &inputForm{ID: "back-up", Key: "backup.now", Do: func() error {
		var warned []string
		req := &adminv1.SaveSnapshotRequest{NoWait: true}
		err := invokeStream(v, c.api.Snapshot.SaveSnapshot, req, func(res *adminv1.SaveSnapshotResponse) bool {
			warned = res.GetWarnings()
			return true
		})
		if err != nil {
			return err
		}
		return v.doneWith(at.URL, warned, "backup.requested")
	}}
	p := &page{
		Help:    tr("backup.intro"),
		Actions: []action{{Key: "cluster.again", Icon: "history", Href: at.URL}},
		Body:    []element{when(!at.readOnly(), save), list},
	}
	if storage, err := invoke(v, c.api.Storage.GetStorage, &adminv1.GetStorageRequest{}); err != nil {
		p.Body = append(p.Body, v.problem(err))
	} else {
		p.Body = append(p.Body, replicaSection(storage), when(storage.GetScrub() != nil, scrubSection(storage.GetScrub())))
	}
	return p, nil
}

func replicaSection(storage *adminv1.GetStorageResponse) element {
	r := storage.GetReplica()
	s := section{Title: tr("backup.replica"), Help: tr("backup.replica.help")}
	details := facts{{"backup.primary", code(storage.GetPrimary())}}
	if r == nil {
		s.Body = []element{details, when(!words.HasRegionalStores(storage), note(info, tr("backup.replica.none")))}
		return s
	}
	complete := tr("backup.replica.filling")
	if r.GetCompleteTime() != nil {
		complete = dated(r.GetCompleteTime())
	}
	s.Body = []element{
		append(details, fact{"backup.replica", code(r.GetLocation())}, fact{"backup.replica.complete", complete}, fact{
			"backup.replica.pending",
			number(r.GetPendingLayers()),
		}),
		when(storage.GetSwapping(), note(info, tr("backup.replica.swapping"))),
		warnings(r.GetProblems()),
		when(r.GetHeld() != nil, note(warn, tr("backup.replica.held", number(r.GetHeld().GetLayers()), byteSize(r.GetHeld().GetBytes())))),
	}
	return s
}

func scrubSection(s *adminv1.ScrubStatus) element {
	schedule, last, running := tr("backup.scrub.off"), s.GetLast(), s.GetRunning()
	if s.GetInterval() != nil {
		schedule = tr("backup.scrub.every", duration(s.GetInterval().AsDuration()))
	}
	damaged := &table{
		Key:     "backup.scrub.damaged",
		Columns: []column{{Key: "act.digest"}, {Key: "cluster.line.problem", Text: true}, {Key: "backup.scrub.images", Text: true}},
	}
	for _, layer := range s.GetDamaged() {
		damaged.add("", []element{
			shortened(layer.GetDigest()), group{badge(bad, english(layer.GetFault())), english(layer.GetError())},
			group{code(layer.GetImages()...), when(layer.GetMoreImages(), plain("…"))},
		})
	}
	return section{Title: tr("backup.scrub"), Help: tr("backup.scrub.help"), Body: []element{
		facts{
			{"cluster.gc.schedule", schedule},
			{"backup.scrub.oldest", ago(s.GetOldestCheck())},
			{
				"backup.scrub.running",
				when(running != nil, tr("backup.scrub.progress", number(running.GetPercent()), ago(running.GetStarted()))),
			},
			{
				"backup.scrub.last",
				when(last != nil, tr("backup.scrub.result", ago(last.GetEnded()), number(last.GetLayers()), number(last.GetRepaired()))),
			},
			{"backup.scrub.damaged", number(s.GetDamagedLayers())},
		},
		note(warn, english(s.GetProblem())), when(s.GetMoreDamaged(), hint(tr("backup.scrub.more"))), damaged,
	}}
}
