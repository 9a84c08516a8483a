package model

import "strings"

// MirrorOwned is promised by admin/replication.md.
const MirrorOwned Invariant = "a mirror is stopped exactly while its creator lacks the permissions to create it"

// Mirror pushes the tags of a project to the second site, below CopyPrefix. It follows events.
type Mirror struct {
	Remote, Tags, Creator string
	Deletes, Paused       bool
	Revoked               bool              // by an offboarding, until the mirror gets a creator again
	Queue                 map[string]Change // the last change of each REPOSITORY:TAG
}

func mirrorsFeature() Feature {
	// The model does not track the robots and tokens that have created a mirror.
	generate := func(g *Gen) Op {
		project := g.project()
		return Op{
			User: pick(g, Users...), Project: project, Name: g.remote(project), Tag: pick(g, "", "", "v*"), Mode: pick(g, "", "delete"),
		}
	}
	return Feature{
		Name: "mirrors",
		Setup: func(g *Gen) []Op {
			op := generate(g)
			op.Kind, op.User = "set-mirror", Operator
			if op.Name == "team/own" {
				op.User = "ann"
			}
			return []Op{op}
		},
		Kinds: []Kind{
			{Name: "set-mirror", Weight: 2, Predict: setMirror, Generate: generate},
			{Name: "delete-mirror", Weight: 1, Predict: controlMirror, Generate: inProject},
			{Name: "steer-mirror", Weight: 3, Predict: controlMirror, Generate: withMode(inProject, "pause", "resume", "resume", "run")},
			{Name: "interrupt-mirror", Weight: 1, Generate: generateLink},
			{Name: "list-mirrors", Read: true, Predict: listMirrors},
			{Name: "list-copies", Read: true, Predict: listCopies},
		},
		Settle: settleMirrors,
		Probes: func(s *Site) []Op {
			if len(s.Mirrors)+len(s.copies) == 0 {
				return nil
			}
			return append(forEachRepo("list-copies"), Op{Kind: "list-mirrors", User: Operator})
		},
		Reserved: func(s *Site, project string) bool {
			return s.Mirrors[project] != nil && s.Mirrors[project].Remote == Remote
		},
		DeleteProject: func(s *Site, project string) { delete(s.Mirrors, project) },
	}
}

func (m *Mirror) setCreator(user string) { m.Creator, m.Revoked = user, false }

func (m *Mirror) selects(tag string) bool { return m.Tags == "" || match(m.Tags, tag) }

func (s *Site) stopped(project string) bool {
	m := s.Mirrors[project]
	var creation Prediction
	s.authorize(&creation, m.Creator, "administer", project+"/**")
	s.checkRemote(&creation, m.Creator, m.Remote)
	return creation.Refused() || m.Revoked
}

// restartable reports whether an apply takes over a mirror without changing its rule.
func (s *Site) restartable(project string) bool {
	return s.stopped(project) && !s.Mirrors[project].Paused && !s.paused && s.Caches[project] == nil
}

// setMirror creates or updates the mirror of Project, with the remote Name and the pattern Tag. Mode delete replicates deletions.
func setMirror(s *Site, p *Prediction, op Op) {
	if !s.administer(p, op.User, op.Project) {
		return
	}
	m := s.Mirrors[op.Project]
	if m == nil {
		m = &Mirror{Queue: map[string]Change{}}
	}
	s.checkRemote(p, op.User, m.Remote)
	s.checkRemote(p, op.User, op.Name)
	if s.Caches[op.Project] != nil {
		p.Tolerate(Refused) // mirrors never copy from a cache
	}
	p.Commit = func(Result) {
		remote, tags, deletes := op.Name, op.Tag, op.Mode == "delete"
		unchanged := m.Remote == remote && m.Tags == tags && m.Deletes == deletes
		if op.Via == "" || !unchanged || s.restartable(op.Project) {
			m.setCreator(op.User)
		}
		m.Remote, m.Tags, m.Deletes = remote, tags, deletes
		if len(s.Mirrors) == 0 {
			s.firstCopy = s.world.Now + startTime + copyTime
		}
		s.Mirrors[op.Project] = m
		for key, change := range m.Queue {
			change.Optional = change.Optional || change.Image == ""
			change.Due = max(change.Due, s.world.Now+copyTime)
			m.Queue[key] = change
		}
	}
}

// controlMirror deletes the mirror of Project, or pauses, resumes or runs it.
func controlMirror(s *Site, p *Prediction, op Op) {
	m := s.Mirrors[op.Project]
	if !s.administer(p, op.User, op.Project) {
		p.Tolerate(NotFound)
		return
	}
	if m == nil {
		p.Refuse(Absent, NotFound)
		return
	}
	if op.Mode == "run" {
		if m.Paused || s.paused || s.stopped(op.Project) {
			p.Tolerate(Refused)
		}
		return
	}
	s.checkRemote(p, op.User, m.Remote)
	p.Commit = func(Result) {
		m.Paused = op.Mode == "pause"
		if op.Kind == "delete-mirror" {
			delete(s.Mirrors, op.Project)
		}
	}
}

// listMirrors lists "PROJECT STATE CREATOR". A failing mirror counts as active.
func listMirrors(s *Site, p *Prediction, _ Op) {
	p.Expect(MirrorOwned)
	for _, project := range keys(s.Mirrors) {
		m := s.Mirrors[project]
		value := func(state string) string { return strings.Join([]string{project, state, "user:" + m.Creator}, " ") }
		switch paused := m.Paused || s.paused; {
		case paused && s.stopped(project):
			p.Allow(value("paused"), value("stopped"))
		case paused:
			p.Expect(MirrorOwned, value("paused"))
		case s.stopped(project):
			p.Expect(MirrorOwned, value("stopped"))
		default:
			p.Expect(MirrorOwned, value("active"))
		}
	}
}
