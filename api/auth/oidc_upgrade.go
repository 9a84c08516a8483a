package auth

import (
	"cmp"
	"fmt"
	"maps"
	"sync"

	"github.com/pontoon-registry/pontoon/meta"
)

// MappingURLs is a node's own record of the issuer URL with which it first read each trust mapping. It covers the mappings from
// before command version 12, to which the metadata assigns the URL at the time of finalization.
type MappingURLs struct {
	// Save stores a new value of ByID durably.
	Save func(byID map[string]string) error

	mu sync.Mutex
	// ByID has the URLs by mapping ID. The caller sets it to the last saved value, and must not use it afterwards.
	ByID map[string]string
}

// load returns the record, which must not be modified. m may be nil.
func (m *MappingURLs) load() map[string]string {
	if m == nil {
		return nil
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.ByID
}

// recordMappingURLs adds the new trust mappings to the node's record, until the upgrade is finalized.
func (a *Authenticator) recordMappingURLs() error {
	record := a.cfg.Elsewhere.MappingURLs
	if record == nil {
		return nil
	}
	urls := map[string]string{}
	maps.Copy(urls, record.load())
	err := a.viewLocal(func(v *meta.View) error {
		if v.Access().Identities() == nil {
			return nil
		}
		for issuer, url := range a.cfg.IssuerURLs {
			for _, t := range v.Access().Rules().Mappings(issuer) {
				urls[t.ID] = cmp.Or(urls[t.ID], url)
			}
		}
		return nil
	})
	if err != nil || maps.Equal(urls, record.load()) {
		return err
	}
	if err := record.Save(urls); err != nil {
		return fmt.Errorf("record the issuer URLs of trust mappings: %w", err)
	}
	record.mu.Lock()
	defer record.mu.Unlock()
	record.ByID = urls
	return nil
}
