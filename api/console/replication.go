package console

import (
	"slices"

	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// routeReplication registers the same pages for projects and for the administration area. A project's remotes are part of its
// Replication tab.
func (c *Console) routeReplication() {
	for path, build := range map[string]pageBuilder{
		"replication":        c.mirrorList,
		"replication/new":    func(v *visit, at place) (*page, error) { return c.mirrorForm(v, at, nil), nil },
		"replication/view":   withEntry(mirrorKind, c.findMirror, c.mirrorDetails),
		"replication/edit":   withEntry(mirrorKind, c.findMirror, c.mirrorForm),
		"replication/remove": withEntry(mirrorKind, c.findMirror, c.mirrorRemoval),
	} {
		c.projectTab(path, build)
		c.adminTab(path, build)
	}
	c.adminTab("remotes", c.remoteList)
	for path, build := range map[string]pageBuilder{
		"remotes/new":    func(v *visit, at place) (*page, error) { return c.remoteForm(v, at, nil), nil },
		"remotes/edit":   withEntry(remoteKind, c.findRemote, c.remoteForm),
		"remotes/remove": withEntry(remoteKind, c.findRemote, c.remoteRemoval),
	} {
		c.projectTab("replication/"+path, build)
		c.adminTab(path, build)
	}
}

// adminsOnly is the page for an auditor, who is offered the tab but may not list its entries.
func adminsOnly() *page { return &page{Body: []element{note(info, tr("mirrors.admins"))}} }

func (c *Console) findMirror(v *visit, _ place, name string) ([]*adminv1.Mirror, error) {
	res, err := invoke(v, c.api.Mirror.ListMirrors, &adminv1.ListMirrorsRequest{Name: name})
	return res.GetMirrors(), err
}

// mirrorEnds returns the source and the target of a mirror.
func mirrorEnds(r *metav1.MirrorRule) (source, target element) {
	local, remote := code(r.GetRepositories()), code(r.GetRemote()+":"+r.GetRemoteRepositories())
	if r.GetPull() {
		return remote, local
	}
	return local, remote
}

func mirrorTrigger(r *metav1.MirrorRule) element {
	if !r.GetEvents() && r.GetSchedule() == "" {
		return tr("mirrors.manual")
	}
	return stacked{when(r.GetEvents(), tr("mirrors.on_push")), code(r.GetSchedule())}
}

func mirrorState(m *adminv1.Mirror) element {
	reason := m.GetReason()
	if m.GetPausedByUser() { // the reason suggests a command, for which the page has a button
		reason = ""
	}
	return group{
		feedState(m.GetState(), reason), when(m.GetRunning() != nil, badge(info, tr("cluster.mirrors.running"))),
		when(m.GetFailed() > 0, badge(bad, tr("mirrors.failed", number(m.GetFailed())))),
	}
}

func (c *Console) mirrorList(v *visit, at place) (*page, error) {
	if at.Project == nil && at.readOnly() {
		return adminsOnly(), nil
	}
	res, err := invoke(v, c.api.Mirror.ListMirrors, &adminv1.ListMirrorsRequest{Project: at.Name()})
	if err != nil {
		return nil, err
	}
	list := &table{Key: "tab.replication", Empty: "mirrors.none", Columns: []column{
		{Key: "act.name"},
		{Key: "act.state", Text: true},
		{Key: "mirrors.source", Text: true, Wide: true},
		{Key: "mirrors.target", Text: true, Wide: true},
		{Key: "mirrors.trigger", Wide: true},
		{Key: "cluster.mirrors.run", Wide: true},
	}}
	for _, m := range res.GetMirrors() {
		name, view, paused := at.shortName(m.GetName()), at.link("view", "name", m.GetName()), m.GetState() == "paused"
		source, target := mirrorEnds(m.GetRule())
		list.addObject(objectRef{mirrorKind, m.GetName()}, name, []element{
			anchor(view, plain(name)),
			mirrorState(m),
			source,
			target,
			mirrorTrigger(m.GetRule()),
			ago(m.GetLastRun().GetEnded()),
		},
			action{Key: "mirrors.run", Href: view, Post: "run-mirror", Hidden: paused},
			action{Key: "mirrors.pause", Href: view, Post: "pause-mirror", Hidden: paused},
			action{Key: "mirrors.resume", Href: view, Post: "resume-mirror", Hidden: !paused},
			action{Key: "frame.button.edit", Href: at.link("edit", "name", m.GetName())},
			action{Key: "frame.button.remove", Href: at.link("remove", "name", m.GetName())})
	}
	p := &page{
		Help: tr("mirrors.intro"), Body: []element{list},
		Actions: []action{{Key: "mirrors.new", ID: "new-mirror", Icon: "plus", Primary: true, Href: at.link("new"), Hidden: at.readOnly()}},
	}
	if at.Project == nil {
		return p, nil
	}
	remotes, err := c.remoteList(v, at)
	if err != nil {
		return nil, err
	}
	p.Body = append(p.Body, section{Title: tr("tab.remotes"), Help: remotes.Help, Actions: remotes.Actions, Body: remotes.Body})
	return p, nil
}

func mirrorCounts(n *metav1.MirrorCount) element {
	return when(n != nil, tr("mirrors.counts",
		number(n.GetCopied()), number(n.GetSame()+n.GetKept()), number(n.GetFailed()), byteSize(n.GetBytes())))
}

func (c *Console) mirrorDetails(v *visit, at place, m *adminv1.Mirror) *page {
	name, r := m.GetName(), m.GetRule()
	steer := func(id, key, done string, steering metav1.Steering) element {
		return button(id, key, func() error {
			if _, err := invoke(v, c.api.Mirror.SteerMirror, &adminv1.SteerMirrorRequest{Name: name, Steering: steering}); err != nil {
				return err
			}
			return v.done(at.link("view", "name", name), done, name)
		})
	}
	controls := group{
		steer("run-mirror", "mirrors.run", "mirrors.run.done", metav1.Steering_STEERING_RUN),
		steer("pause-mirror", "mirrors.pause", "mirrors.pause.done", metav1.Steering_STEERING_PAUSE),
	}
	if m.GetState() == "paused" {
		controls = group{steer("resume-mirror", "mirrors.resume", "mirrors.resume.done", metav1.Steering_STEERING_RESUME)}
	}
	failures := &table{
		Key:     "mirrors.failures",
		Columns: []column{{Key: "hooks.image"}, {Key: "act.plan.why", Text: true}, {Key: "mirrors.next_try", Wide: true}},
	}
	for _, f := range m.GetFailures() {
		failures.add("", []element{plain(imageOfEvent(f.GetRepository(), f.GetReference())), english(f.GetReason()), dated(f.GetNextTry())})
	}
	source, target := mirrorEnds(r)
	return &page{
		Title: at.shortName(name),
		Actions: []action{
			{Key: "frame.button.edit", Href: at.link("edit", "name", name)},
			{Key: "frame.button.remove", Href: at.link("remove", "name", name)},
		},
		Body: []element{
			section{Title: tr("hooks.settings"), Body: slices.Concat([]element{facts{
				{"act.state", mirrorState(m)},
				{"mirrors.source", source},
				{"mirrors.target", target},
				{"hooks.option.tags", code(r.GetTags()...)},
				{"hooks.option.except_tags", code(r.GetExceptTags()...)},
				{"mirrors.trigger", mirrorTrigger(r)},
				{"cluster.mirrors.behind", when(r.GetEvents(), number(m.GetEventsBehind()))},
				{
					"cluster.mirrors.run",
					when(m.GetLastRun() != nil, stacked{ago(m.GetLastRun().GetEnded()), mirrorCounts(m.GetLastRun().GetCount())}),
				},
				{"mirrors.next_run", when(m.GetNextRun() != nil, dated(m.GetNextRun()))},
				{"mirrors.total", mirrorCounts(m.GetCount())},
				{"hooks.maker", plain(m.GetMaker())},
			}}, controls)},
			when(len(failures.Rows) > 0, section{Title: tr("mirrors.failures"), Body: []element{failures}}),
		},
	}
}

func (c *Console) mirrorRemoval(v *visit, at place, m *adminv1.Mirror) *page {
	return confirmation(v.text("mirrors.remove", at.shortName(m.GetName())), &inputForm{
		ID: "remove", Key: "frame.button.remove", Cancel: at.URL, Seen: fingerprint(m.GetRuleRevision()),
		Do: func() error {
			if _, err := invoke(v, c.api.Mirror.RemoveMirror, &adminv1.RemoveMirrorRequest{Name: m.GetName()}); err != nil {
				return err
			}
			return v.done(at.URL, "mirrors.removed", m.GetName())
		},
	}, paragraph(tr("mirrors.remove.effect")))
}
