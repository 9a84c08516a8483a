package model

import (
	"strconv"
	"strings"
	"time"
)

// PausedAfterRestore is promised by admin/backup.md.
const PausedAfterRestore Invariant = "a restored cluster is paused until it is resumed"

// snapshot is the last backup of the running cluster.
type snapshot struct {
	content Content
	taken   time.Duration
	// revoked has the flags of the mirrors and webhooks in content whose creators were revoked later.
	revoked []*bool
}

func backupFeature() Feature {
	return Feature{
		Name:  "backup",
		Setup: func(*Gen) []Op { return []Op{{Kind: "backup", User: Operator}} },
		Kinds: []Kind{
			{Name: "backup", Weight: 3, Predict: backUp, Generate: func(*Gen) Op { return Op{User: Operator} }},
			{Name: "restore-backup", Weight: 2, Predict: restoreBackup, Generate: func(g *Gen) Op {
				return Op{User: Operator, Mode: pick(g, "", "", "latest")}
			}},
			{Name: "use-stores", Predict: useStores},
			{Name: "resume", Weight: 3, Predict: resume, Generate: func(*Gen) Op { return Op{} }},
		},
		Intercept: func(s *Site, p *Prediction, op Op) bool {
			if op.Kind == "gc" && s.paused {
				p.Tolerate(Refused) // the cluster does not own the store
			}
			return false
		},
	}
}

func backUp(s *Site, p *Prediction, _ Op) {
	p.Commit = func(Result) { s.backup = &snapshot{content: clone(s.Content), taken: s.world.Now} }
}

// restoreBackup restores the last snapshot into a new cluster. Mode latest also replays the archived log.
func restoreBackup(s *Site, p *Prediction, op Op) {
	if s.backup == nil {
		p.Refuse(Absent, NotFound)
	}
	p.Commit = func(Result) {
		if op.Mode == "latest" {
			s.backup = &snapshot{content: s.Content, taken: s.world.Now}
		}
		for repo, r := range s.Repos {
			for name, tag := range r.Tags {
				if s.immutable("", repo, name) {
					s.Tombstones[repo+":"+name] = tag.Image
				}
			}
		}
		s.returnRevocations()
		s.keepCreatorsRevoked()
		s.keepRemoteLoginsRevoked()
		s.Content = s.backup.content
		for key := range s.Tombstones {
			repo, tag, _ := strings.Cut(key, ":")
			if s.repo(repo).Tags[tag].Image != "" {
				delete(s.Tombstones, key)
			}
		}
		for _, a := range s.Accounts {
			a.Link = ""
		}
		lost := s.world.Now - s.backup.taken
		s.postpone(lost)
		for key, f := range s.Freezes {
			f.Until = s.deadline(f.Until + lost - s.world.Now)
			s.Freezes[key] = f
		}
		s.world.downtime += margin
		s.orphaned, s.regions = s.paused, nil
		s.backup, s.paused = nil, true
		s.touchAll("backup")
	}
}

// resume ends the pause, and takes ownership of the store. Its value says whether the cluster was paused.
func resume(s *Site, p *Prediction, op Op) {
	s.authorizeCall(p, op.User, "administer", "**")
	p.Expect(PausedAfterRestore, strconv.FormatBool(s.paused))
	p.Commit = func(Result) {
		if s.paused {
			s.world.Now += margin // for the scans that were paused
		}
		s.paused, s.orphaned = false, false
	}
}
