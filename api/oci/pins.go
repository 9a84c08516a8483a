package oci

import (
	"encoding/json"
	"net/http"
	"net/url"
	"strings"

	"github.com/pontoon-registry/pontoon/meta"
)

// headerPinned, on a tag list, tells another Pontoon's mirror that the repository has pinned images without a tag, which
// the mirror also copies. The same URL with ?pinned=true lists their digests.
const headerPinned = "Pontoon-Pinned"

// announcePinned sets headerPinned for a job, if the repository has a pinned image without a tag.
func (c *call) announcePinned(v *meta.View) error {
	if !c.isJob() {
		return nil
	}
	digests, _, err := v.PinnedUntagged(c.name, "", 1)
	if len(digests) > 0 {
		c.w.Header().Set(headerPinned, "true")
	}
	return err
}

// listPinned responds with a page of the digests of pinned images that have no tag.
func (l *nameList) listPinned() error {
	err := l.view(false, func(v *meta.View) error {
		if _, err := v.Repository(l.name); err != nil {
			return err
		}
		except := strings.Fields(l.r.Header.Get(meta.HeaderExceptTags))
		digests, more, err := v.PinnedExcept(l.name, except, l.last, max(1, min(l.n, tagBatchSize)))
		l.names, l.more = append(l.names, digests...), more
		return err
	})
	if err != nil {
		return err
	}
	if l.more {
		l.setNextLink("/v2/"+l.requestedName()+"/tags/list", url.Values{"pinned": {"true"}, "last": {l.names[len(l.names)-1]}})
	}
	body, err := json.Marshal(map[string][]string{"pinned": l.names})
	if err != nil {
		return err
	}
	return l.writeJSON(http.StatusOK, "application/json", append(body, '\n'))
}
