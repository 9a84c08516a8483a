package remote

import (
	"context"
	"errors"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/opencontainers/go-digest"
)

const (
	// tagListLife is how long a shared tag list is used.
	tagListLife = 30 * time.Second
	// maxTagLists limits the repositories whose tag lists are shared.
	maxTagLists = 16
	// maxSharedTags limits the tags in all shared lists of a registry.
	maxSharedTags = 500_000
)

// MayBeMissingTag reports whether err, from a request for a tag, can mean that the tag does not exist. Some Artifactory setups
// respond with 403 for every missing tag (https://github.com/sigstore/cosign/issues/2973). HasTag tells the two cases apart.
func MayBeMissingTag(err error) bool {
	e, ok := errors.AsType[*Error](err)
	return ok && e.Status == http.StatusForbidden && errors.Is(e.Kind, ErrDenied) && !e.fromTokenServer
}

// HasTag reports whether the repository's tag list has the tag. If a denied tag is listed, the caller should request the tag
// again, because the tag may have been written since the denial.
func (c *Client) HasTag(ctx context.Context, repository, tag string) (bool, error) {
	if c.sharesTagLists && isAttachmentTag(tag) {
		return c.hasAttachmentTag(ctx, repository, tag)
	}
	for listed, err := range c.Tags(ctx, repository) {
		if err != nil || listed == tag {
			return err == nil, err
		}
	}
	return false, nil
}

// hasAttachmentTag is HasTag for a client that shares tag lists. Only a new list can show that the tag exists.
func (c *Client) hasAttachmentTag(ctx context.Context, repository, tag string) (found bool, _ error) {
	entry, missing := c.tagLists.lookup(repository, tag)
	if missing {
		return false, nil
	}
	attachments := map[string]bool{}
	for listed, err := range c.Tags(ctx, repository) {
		if err != nil {
			return false, err
		}
		found = found || listed == tag
		if isAttachmentTag(listed) && len(attachments) < maxSharedTags {
			attachments[listed] = true
		}
	}
	if len(attachments) < maxSharedTags {
		c.tagLists.store(entry, attachments)
	}
	return found, nil
}

// isAttachmentTag reports whether a tag is a fallback tag, with or without a suffix such as cosign's ".sig".
func isAttachmentTag(tag string) bool {
	stem, _, _ := strings.Cut(tag, ".")
	algorithm, hex, _ := strings.Cut(stem, "-")
	return len(hex) == 64 && digest.Algorithm(algorithm).Available()
}

// SharingTagLists returns a copy of the client whose HasTag may use a recent list to report that a signature or fallback tag is
// missing. That saves four lists for each manifest that is copied. Use the copy only to read: before a write, an
// outdated list would let the caller overwrite a tag that cannot be read.
func (c *Client) SharingTagLists() *Client {
	sharing := *c
	sharing.sharesTagLists = true
	return &sharing
}

// ForgetTagList discards the repository's shared tag list, so that later lookups see all tags that exist now.
func (c *Client) ForgetTagList(repository string) {
	c.tagLists.mu.Lock()
	defer c.tagLists.mu.Unlock()
	delete(c.tagLists.byRepository, repository)
}

// tagLists holds the shared tag lists of a registry. The zero value is ready to use.
type tagLists struct {
	mu           sync.Mutex // guards the fields below and the entries
	byRepository map[string]*tagList
	// stored counts the tags in byRepository, and in the entries that were removed from byRepository.
	stored int
}

// tagList holds the signature and fallback tags that a repository had recently.
type tagList struct {
	tags    map[string]bool
	expires time.Time
}

// lookup reports whether a recent list lacks the tag, and returns the entry in which to store a new list. The entry exists before
// that list is requested, so that ForgetTagList also discards a list that is being read.
func (l *tagLists) lookup(repository, tag string) (entry *tagList, missing bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	entry = l.byRepository[repository]
	if entry != nil {
		return entry, time.Now().Before(entry.expires) && !entry.tags[tag]
	}
	if l.byRepository == nil || len(l.byRepository) >= maxTagLists {
		l.byRepository, l.stored = map[string]*tagList{}, 0
	}
	l.byRepository[repository] = &tagList{}
	return l.byRepository[repository], false
}

// store fills an entry, and discards all lists if they then exceed maxSharedTags.
func (l *tagLists) store(entry *tagList, tags map[string]bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.stored += len(tags) - len(entry.tags)
	*entry = tagList{tags, time.Now().Add(tagListLife)}
	if l.stored > maxSharedTags {
		l.byRepository, l.stored = nil, 0
	}
}
