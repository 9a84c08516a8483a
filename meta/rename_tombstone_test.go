package meta

import "testing"

// moveTo renames a repository completely.
func (s *storyRunner) moveTo(from, to string) {
	s.t.Helper()
	s.accept(`start_rename {from: %[1]q repository: %[2]q}
		continue_rename {from: %[1]q repository: %[2]q limit: 100}
		continue_rename {from: %[1]q repository: %[2]q limit: 100}`, from, to)
}

// copyV1 starts a rename, and stops before the switch, once the hidden copy has the tag v1.
func (s *storyRunner) copyV1(from, to string) {
	s.t.Helper()
	s.accept(`start_rename {from: %q repository: %q}`, from, to)
	for s.view().tag(to, "v1") == nil {
		s.accept(`continue_rename {from: %q repository: %q limit: 1}`, from, to)
	}
}

// undoRenameBack cancels a rename to a former name, and makes that name available.
func (s *storyRunner) undoRenameBack(from, to string) {
	s.t.Helper()
	s.accept(`cancel_rename {from: %[1]q}
		continue_rename {from: %[1]q repository: %[2]q limit: 100}
		remove_alias {name: %[2]q}`, from, to)
}

// META-24
func TestALateCleanupKeepsTheTombstoneUnderAHiddenCopy(t *testing.T) {
	s := smallRepository(t, NewestVersion)
	s.accept(`protect name=releases repos=b/** tags=v* move=nobody
		start_rename {from: "a/old" repository: "b/new"}
		continue_rename {from: "a/old" repository: "b/new" limit: 100}`)
	s.moveTo("b/new", "c/x")
	s.copyV1("c/x", "b/new")
	s.finishRename("b/new")
	s.undoRenameBack("c/x", "b/new")
	s.reject("immutable", "put repo=b/new digest=@other tags=v1")
}

// META-24
func TestARestoreKeepsTheTombstoneUnderAHiddenCopy(t *testing.T) {
	s := smallRepository(t, NewestVersion)
	s.accept("protect name=releases repos=a/** tags=v* move=nobody")
	s.renameTo("b/new")
	s.copyV1("b/new", "a/old")
	s = s.restoredFrom(s.backup(), s.backup())
	s.undoRenameBack("b/new", "a/old")
	s.reject("immutable", "put repo=a/old digest=@other tags=v1")
}

func TestARestoreMakesNoTombstoneForATagThatWasNeverServed(t *testing.T) {
	s := smallRepository(t, NewestVersion)
	s.accept("protect name=releases repos=b/** tags=v* move=nobody")
	earlier := s.backup()
	s.copyV1("a/old", "b/new")
	s.restoredFrom(earlier, s.backup()).accept("put repo=b/new digest=@other tags=v1")

	s = s.restoredFrom(s.backup(), s.backup())
	s.accept(`cancel_rename {from: "a/old"}`)
	s.finishRename("b/new")
	s.accept("put repo=b/new digest=@other tags=v1")
}

// META-24
func TestARestoreKeepsATagProtectedUnderTheSourceOfAnUnfinishedRename(t *testing.T) {
	s := smallRepository(t, NewestVersion)
	s.accept("protect name=releases repos=a/** tags=v* move=nobody")
	earlier := s.backup()
	s.accept(`put repo=a/old digest=@m tags=v9
		start_rename {from: "a/old" repository: "b/new"}
		continue_rename {from: "a/old" repository: "b/new" limit: 100}`)
	s.restoredFrom(earlier, s.backup()).reject("immutable", "put repo=a/old digest=@other tags=v9")
}
