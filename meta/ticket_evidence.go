package meta

import (
	"cmp"
	"maps"
	"slices"
	"strings"
)

// Gone returns the given vulnerabilities that clean scans or deletions have removed from the used images of a repository. A
// vulnerability remains while any stored report has it, regardless of severity, exemptions, VEX statements and the configured
// scanners. rest is called before each manifest, and its error ends the call.
func (t Tickets) Gone(repository string, ids []string, rest func() error) (gone map[string]bool, err error) {
	v, prefix := t.v, nameKey(nil, rangeManifest, repository)
	e := evidence{search: imageSearch{Browser: Browser{v: v}}, repository: repository, gone: map[string]bool{},
		absent: map[string]bool{}, replaced: map[string][]string{}, inLanguagePackage: map[string]bool{}}
	for _, id := range ids {
		e.gone[id] = true
	}
	if len(ids) == 0 || v.Restoring(repository) {
		return nil, v.err
	}
	row := v.repository(repository)
	// A cache fetches an evicted image again for the next pull, so only an image that was replaced is evidence.
	evicts := v.proxyOf(repository) != nil && (row == nil || isCached(row))
	if row.GetDeleting() && !evicts {
		return e.gone, v.err
	}
	v.cache = nil // the rows of images must not evict the rows that pulls need
	v.scan(prefix, nil, func(k, _ []byte) bool {
		d, _ := cutDigest(k[len(prefix):])
		err = rest()
		e.add(d)
		return err == nil && len(e.gone) > 0
	})
	maps.DeleteFunc(e.gone, func(id string, _ bool) bool {
		mayBeUnchecked := e.unassessed && !e.inLanguagePackage[id]
		return mayBeUnchecked || (evicts && len(e.replaced[id]) == 0) || slices.ContainsFunc(e.replaced[id], e.mayBeAbsent)
	})
	return e.gone, cmp.Or(err, v.err)
}

// evidence holds the state of one call of Tickets.Gone.
type evidence struct {
	search     imageSearch
	repository string
	// gone holds the vulnerabilities that no image in use has had so far.
	gone map[string]bool
	// absent holds the platforms that indexes in use list, but that the repository lacks. replaced maps a vulnerability to the
	// platforms of the unused images that have it. An unknown platform is "".
	absent   map[string]bool
	replaced map[string][]string
	// unassessed is true if the operating system of an image in use was not checked. Then only the vulnerabilities in
	// inLanguagePackage can be gone. They come from reports that have no other packages.
	unassessed        bool
	inLanguagePackage map[string]bool
}

func (e *evidence) mayBeAbsent(platform string) bool {
	return len(e.absent) > 0 && (platform == "" || e.absent[""] || e.absent[platform])
}

func (e *evidence) add(d Digest) {
	v := e.search.v
	if v.referenceInUse(e.repository, d) == "" {
		e.addUnused(d)
		return
	}
	if e.lacksOnlyOperatingSystem(d) {
		e.unassessed = true
	} else if !e.isFullyScanned(d) {
		clear(e.gone)
		return
	}
	for _, id := range e.reported(d) {
		delete(e.gone, id)
	}
	for _, child := range v.manifest(e.repository, d).GetChildren() {
		if v.manifest(e.repository, Digest(child)) == nil {
			e.absent[platformName(v.body(d), Digest(child))] = true
		}
	}
}

func (e *evidence) addUnused(d Digest) {
	v, platform := e.search.v, ""
	for _, index := range v.parents(e.repository, d, 1) {
		platform = platformName(v.body(index), d)
	}
	for _, id := range e.reported(d) {
		if !slices.Contains(e.replaced[id], platform) {
			e.replaced[id] = append(e.replaced[id], platform)
		}
	}
}

// isFullyScanned reports whether a manifest needs no scan, or every scanner has listed all its vulnerabilities.
func (e *evidence) isFullyScanned(d Digest) bool {
	v := e.search.v
	return !e.search.isUnscanned(e.repository, d) && !slices.ContainsFunc(e.search.scannersOf(e.repository), func(scanner string) bool {
		report := v.effectiveReport(d, scanner)
		return report.GetOmitted() > 0 || (isUnscannable(report) && v.natureIn(e.repository, d).runnable())
	})
}

// lacksOnlyOperatingSystem reports whether a manifest is unassessed, and its scans are otherwise complete.
func (e *evidence) lacksOnlyOperatingSystem(d Digest) (unassessed bool) {
	for _, scanner := range e.search.scannersOf(e.repository) {
		report := e.search.v.reportWithEncryption(d, scanner)
		if report.GetScanned() == nil || report.GetOmitted() > 0 || isUnscannable(report) {
			return false
		}
		unassessed = unassessed || isUnassessed(report)
	}
	return unassessed
}

// reported returns the vulnerabilities of e.gone that any report of a manifest has, and updates e.inLanguagePackage.
func (e *evidence) reported(d Digest) (ids []string) {
	prefix := digestKey(nil, rangeFinding, d)
	e.search.v.scan(prefix, nil, func(k, _ []byte) bool {
		scanner, rest := cutName(k[len(prefix):])
		name, _ := cutName(rest[2:]) // after the severity and the class
		if id := strings.ToUpper(exposureID(name)); e.gone[id] {
			ids = append(ids, id)
			if omitsSystem(e.search.v.report(d, scanner)) {
				e.inLanguagePackage[id] = true
			}
		}
		return true
	})
	return ids
}
