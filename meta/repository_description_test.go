package meta

import (
	"strings"
	"testing"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const describeApp = `set_description {repository: "a/app" description: "text" readme: "readme"}`

func newDescribedRepository(t *testing.T) *storyRunner {
	s := newStoryRunner(t)
	s.must("init version=10\nterm n=1 keep=2h\nput repo=a/app digest=@m tags=v1\nput repo=a/app digest=@n tags=v2\n" + describeApp)
	return s
}

// wantTexts checks the description and README of a/app, and the number of rows that hold texts of any repository.
func (s *storyRunner) wantTexts(want string, wantRows int) {
	s.t.Helper()
	v := s.state.View()
	defer v.Close()
	got, rows := v.description(v.life("a/app")).GetText()+"|"+v.readme(v.life("a/app")), 0
	v.scanRange(prefixKey(nil, rangeDescription), prefixKey(nil, rangeReadme+1), func(_, _ []byte) bool { rows++; return true })
	if got != want || rows != wantRows {
		s.t.Errorf("got %q in %d rows, expected %q in %d", got, rows, want, wantRows)
	}
}

func TestDescriptionFollowsItsRepositoryThroughTheTrash(t *testing.T) {
	const deleteApp = "delete-repo repo=a/app limit=100\n"
	for name, c := range map[string]struct {
		story, want string
		rows        int
	}{
		"restored":                 {deleteApp + "restore-repo repo=a/app\nrestore repo=a/app tag=v1\nrestore-repo repo=a/app done\ntick by=3h\ntidy", "text|readme", 2},
		"name reused":              {deleteApp + "put repo=a/app digest=@x tags=new", "|", 2},
		"restored into a new name": {deleteApp + "put repo=a/app digest=@x tags=new\nrestore repo=a/app tag=v1 life=3", "text|readme", 4},
		"new texts are kept":       {deleteApp + "put repo=a/app digest=@x\n" + `set_description {repository: "a/app" description: "new"}` + "\nrestore repo=a/app tag=v1 life=3", "new|", 3},
		"expired":                  {deleteApp + "tick by=3h\ntidy\ntick by=2h\ntidy", "|", 0},
		"partly emptied":           {deleteApp + "empty repo=a/app tag=v1", "|", 2},
		"emptied":                  {deleteApp + "empty repo=a/app tag=v1\nempty repo=a/app tag=v2", "|", 0},
		"only a tag emptied":       {"delete-tag repo=a/app tag=v1\nempty repo=a/app tag=v1", "text|readme", 2},
		"README removed":           {`set_description {repository: "a/app" readme: ""}`, "text|", 1},
	} {
		t.Run(name, func(t *testing.T) {
			s := newDescribedRepository(t)
			s.play(c.story)
			s.wantTexts(c.want, c.rows)
		})
	}
}

func TestDescriptionIsRejectedWithAReason(t *testing.T) {
	s := newDescribedRepository(t)
	for want, c := range map[string]*metav1.SetDescription{
		"at most 256":     {Repository: "a/app", Description: new(strings.Repeat("界", 257))},
		"one line":        {Repository: "a/app", Description: new("a\x1b[2Jb")},
		"at most 65536":   {Repository: "a/app", Readme: new(strings.Repeat("x", MaxReadmeBytes+1))},
		"NUL":             {Repository: "a/app", Readme: new("a\x00")},
		"in the meantime": {Repository: "a/app", Readme: new("other"), Revision: new(uint64(0))},
		"not found":       {Repository: "a/none", Readme: new("other")},
	} {
		results, err := s.apply(&metav1.Command{Kind: &metav1.Command_SetDescription{SetDescription: c}})
		if err != nil || !strings.Contains(results[0].GetRefusal().GetMessage(), want) {
			t.Errorf("got %v, %v, expected %q", results, err, want)
		}
	}
	s.wantTexts("text|readme", 2)
	s.must(`set_description {repository: "a/app" revision: 5 description: "` + strings.Repeat("界", 256) + `"}`)

	old := newStoryRunner(t)
	old.must("init version=9\nterm n=1\nput repo=a/app digest=@m")
	if got := old.runEntry([]string{describeApp}); !strings.Contains(got, "finalize the upgrade") {
		t.Errorf("before version 10: got %s", got)
	}
}

// A release with command version 10 does not know descriptions as objects, so it rejects this claim.
func TestADescriptionCanBeTakenOverFromVersion11(t *testing.T) {
	const story = `
term n=1
put repo=a/app digest=@m
set_description {repository: "a/app" description: "App"}
change_objects {steps {claims {kind: OBJECT_KIND_DESCRIPTION name: "a/app" existed: true source: "git"}}}`
	for version, want := range map[string]string{"10": "", "11": "git"} {
		v := replay(t, storyLog(t, "init version="+version+story), one).View()
		if got := v.objectSource(metav1.ObjectKind_OBJECT_KIND_DESCRIPTION, "a/app"); got != want {
			t.Errorf("version %s: got the source %q, expected %q", version, got, want)
		}
		v.Close()
	}
}
