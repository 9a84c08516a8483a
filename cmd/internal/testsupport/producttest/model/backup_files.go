package model

import (
	"maps"
	"slices"
)

// The promises of admin/backup.md for files.
const (
	FileComplete Invariant = "a backup file has the tags of its time, and storage keeps its layers"
	FileKept     Invariant = "a backup is kept until it is deleted, or expires without a hold"
)

// backupFile is a backup in a file that the running cluster keeps restorable.
type backupFile struct {
	hold bool
	tags []string // REPOSITORY:TAG=IMAGE
}

func backupFilesFeature() Feature {
	named := func(g *Gen) Op { return Op{Name: pick(g, "f1", "f2", "f3")} }
	exists := func(s *Site, op Op) bool { return s.files[op.Name] != nil }
	isNew := func(s *Site, op Op) bool { return !exists(s, op) }
	ownsStore := func(s *Site, _ Op) bool { return !s.paused }
	return Feature{
		Name: "backup files", Extends: "backup", FirstSeed: firstExtendedSeed,
		Setup: func(*Gen) []Op {
			return []Op{
				{Kind: "save-file", User: Operator, Name: "f1", Mode: "hold"},
				{Kind: "save-file", User: Operator, Name: "f2"},
				{Kind: "expire-backups", User: Operator},
				{Kind: "delete-file", User: Operator, Name: "f1"},
			}
		},
		Kinds: []Kind{
			{Name: "save-file", Weight: 4, Needs: isNew, Predict: saveFile, Generate: withMode(named, "", "hold")},
			{Name: "verify-file", Weight: 4, Read: true, Needs: exists, Predict: verifyFile, Generate: named},
			{Name: "delete-file", Weight: 1, Needs: exists, Predict: deleteFile, Generate: named},
			{Name: "expire-backups", Weight: 1, Needs: ownsStore, Predict: expireBackups, Generate: func(*Gen) Op { return Op{} }},
			{Name: "list-files", Read: true, Predict: func(s *Site, p *Prediction, _ Op) { p.Expect(FileKept, keys(s.files)...) }},
		},
		Amend: func(s *Site, p *Prediction, op Op) {
			if op.Kind == "restore-backup" {
				p.afterCommit(func() { clear(s.files) })
			}
		},
		Probes: func(s *Site) []Op {
			if !s.hasAccepted("save-file") {
				return nil
			}
			return []Op{{Kind: "list-files", User: Operator}}
		},
	}
}

// saveFile saves a backup to the file Name. Mode hold keeps it from expiring.
func saveFile(s *Site, p *Prediction, op Op) {
	s.authorizeCall(p, op.User, "administer", "**")
	p.Commit = func(Result) {
		file := &backupFile{hold: op.Mode == "hold"}
		for repo, r := range s.Repos {
			for name, tag := range r.Tags {
				file.tags = append(file.tags, repo+":"+Reference(name, tag.Image))
			}
		}
		s.files[op.Name] = file
		s.garbage.untracked = slices.Clone(layers)
	}
}

// verifyFile reads the file Name with all its layers, and lists its tags. It needs no login.
func verifyFile(s *Site, p *Prediction, op Op) { p.Expect(FileComplete, s.files[op.Name].tags...) }

func deleteFile(s *Site, p *Prediction, op Op) {
	s.authorizeCall(p, op.User, "administer", "**")
	p.Commit = func(Result) { delete(s.files, op.Name) }
}

// expireBackups takes a backup as the operator, which must stay restorable, and expires all older backups.
func expireBackups(s *Site, p *Prediction, op Op) {
	s.authorizeCall(p, op.User, "administer", "**")
	p.Attempt = func() { s.world.predict(Op{Kind: "backup", User: Operator}).apply(Result{Outcome: OK}) }
	p.Commit = func(Result) { maps.DeleteFunc(s.files, func(_ string, f *backupFile) bool { return !f.hold }) }
}
