package meta

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// checkTimeIndex compares the time index with the tags (META-20).
func checkTimeIndex(v *View) string {
	has, at := rowsOf(v, rangeTagsByTime), v.system.GetUnordered()
	for key := range rowsOf(v, rangeTag) {
		repository, rest := cutName([]byte(key[1:]))
		tag, _ := cutName(rest)
		want := string(timeIndexKey(repository, tag, v.tag(repository, tag)))
		_, there := has[want]
		due := len(at) == 0 || bytes.Compare([]byte(key), at) < 0
		switch ordered := v.system.GetVersion() >= version9; {
		case ordered && due && !there:
			return fmt.Sprintf("%s:%s is not in the order of time", repository, tag)
		case ordered && !due && !v.Unordered(repository):
			return fmt.Sprintf("%s:%s may not be in the order of time, and nobody is told", repository, tag)
		case ordered:
			delete(has, want)
		}
	}
	for key := range has {
		return fmt.Sprintf("the order of time has %q, which is no tag's row", key)
	}
	return ""
}

// recentLog returns a log that upgrades to version 9 with existing tags, and changes them before and after they are
// indexed.
func recentLog(t testing.TB) []LogEntry {
	return storyLog(t, `
init version=8
term n=1
put repo=a digest=@m tags=t,u,v
put repo=b digest=@m tags=t
raise-version to=9
tick by=1h
put repo=a digest=@n tags=t,w
delete-tag repo=a tag=u
tidy
put repo=a digest=@n tags=v
delete-repo repo=b limit=100
`)
}

func putTag(repository, tag, body string) string {
	return fmt.Sprintf(`put_manifest {repository: %q tags: %q body: %q size: %d digest: %+q media_type: "application/x"}`,
		repository, tag, body, len(body), digestOf(body).Bytes())
}

func (l timeline) view(fn func(*View)) {
	v := l.View()
	defer v.Close()
	fn(v)
}

func tagNames(v *View, repository string, q Query) (Page[string], error) {
	return TagPage(v, repository, q, func(it TagItem) string { return it.Name })
}

func TestAnUpgradeOrdersOldTagsInStepsWhileTheyChangeAndThroughARestore(t *testing.T) {
	l, rng, there := newTimeline(t), rand.New(rand.NewPCG(1, 2)), map[[2]string]bool{}
	repositories := []string{"a", "a/b", "b"}
	write := func(i int) {
		at := [2]string{repositories[i%3], fmt.Sprint("t", i)}
		if there[at] = !there[at] || rng.IntN(3) > 0; there[at] {
			l.do(putTag(at[0], at[1], fmt.Sprint(rng.IntN(2))))
		} else {
			l.do(fmt.Sprintf(`delete_tag {repository: %q tag: %q}`, at[0], at[1]))
		}
	}
	const tags = 3*cleanupStep + 50
	l.do(`raise_version {version: 8}`)
	for i := range tags {
		write(i)
	}
	l.view(func(v *View) {
		if _, err := tagNames(v, "a", Query{Order: NewestFirst, Size: 1}); KindOf(err) != metav1.Kind_KIND_UNSUPPORTED || checkTimeIndex(v) != "" {
			t.Errorf("at version 8: %v; %s", err, checkTimeIndex(v))
		}
	})
	l.do(`raise_version {version: 9}`)
	var unordered [][2]bool
	for chores := 1; chores > 0 && len(unordered) < 10; l.do(`tidy {}`) {
		for range 30 {
			write(rng.IntN(tags + 20))
		}
		if len(unordered) == 2 {
			l = l.back()
		}
		l.view(func(v *View) {
			if bad := checkTimeIndex(v); bad != "" {
				t.Fatalf("after %d steps: %s", len(unordered), bad)
			}
			all, err := v.Chores()
			closed(t, err)
			chores, unordered = len(all), append(unordered, [2]bool{v.Unordered("a"), v.Unordered("b")})
		})
	}
	if !slices.Contains(unordered, [2]bool{false, true}) || unordered[0] != [2]bool{true, true} || unordered[len(unordered)-1] != [2]bool{} || len(unordered) < 4 || len(unordered) > 6 {
		t.Errorf("the first and the last repository were told, step by step: %v", unordered)
	}
}

func TestImportedTagsAreOrderedByOriginalDate(t *testing.T) {
	l := newTimeline(t)
	passes := twoPasses()
	l.do(`raise_version {version: 9}`, passes[1])
	for i, text := range passes[2:4] {
		index, _ := l.Applied()
		mustApply(t, l.State, wallEntry(t, index+1, 100+int64(i), text))
		l.view(func(v *View) {
			// u has no date, so it gets the time of its import. t is older, although it may be written later.
			p, err := tagNames(v, "a/b", Query{Order: OldestFirst, Size: 5})
			if want := []string{"t", "u"}[:2-i]; err != nil || !slices.Equal(p.Items, want) || checkTimeIndex(v) != "" {
				t.Errorf("pass %d: got %v, %v; %s", i, p.Items, err, checkTimeIndex(v))
			}
		})
	}
}
