package admin

import (
	"encoding/base64"
	"fmt"
	"slices"
	"strings"
	"testing"
)

func TestTrashPagination(t *testing.T) {
	f := newTrashFixture(t)
	for _, repository := range []string{"pay/a", "pay/b", "pay/c"} {
		for _, tag := range []string{"x", "y", "z"} {
			f.put(t, repository, tag, nil, "", tag)
			if repository != "pay/b" {
				f.want("lead", "RemoveTag", "{'repository':'"+repository+"','tag':'"+tag+"'}")
			}
		}
	}
	f.want("lead", "RemoveRepository", "{'name':'pay/b'}")
	for who, want := range map[string][]string{
		"lead": {"pay/a:x", "pay/a:y", "pay/a:z", "pay/b:", "pay/c:x", "pay/c:y", "pay/c:z"},
		"dev":  {"pay/a:x", "pay/a:y", "pay/a:z", "pay/c:x", "pay/c:y", "pay/c:z"},
	} {
		for size := 1; size <= len(want); size++ {
			var got []string
			for token, more := "", true; more && len(got) <= len(want); more = token != "" {
				page := f.want(who, "ListTrash", fmt.Sprintf("{'repositories':'pay/**','pageSize':%d,'pageToken':'%s'}", size, token))
				values := strings.Split(page, "{'repository':")[1:]
				if len(values) == 0 || len(values) > size {
					t.Fatalf("%s, pages of %d: %s", who, size, page)
				}
				for _, value := range values {
					got = append(got, valueIn("'repository':"+value, "repository")+":"+valueIn(value, "tag"))
				}
				token = valueIn(page, "nextPageToken")
			}
			if !slices.Equal(got, want) {
				t.Errorf("%s, pages of %d: got %v, want %v", who, size, got, want)
			}
		}
	}
	token := valueIn(f.want("lead", "ListTrash", "{'pageSize':1}"), "nextPageToken")
	f.want("lead", "ListTrash", "{'repositories':'pay/c','pageToken':'"+token+"'}", "invalid_argument")
	for _, key := range []string{"\x01", "\x01pay/a@1\x00"} {
		f.want("lead", "ListTrash", "{'pageToken':'"+base64.RawURLEncoding.EncodeToString([]byte(key))+"'}", "invalid_argument")
	}
}
