package backup

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
)

const (
	// Prefix is the name prefix of all backup objects of all clusters.
	Prefix       = "pontoon-backup/"
	manifestName = "manifest.json"
	digits       = 20
)

// folder returns the name prefix of the backups of a cluster's incarnation.
func folder(clusterID string, incarnation uint64) string {
	return fmt.Sprintf("%s%s/%020d/", Prefix, clusterID, incarnation)
}

func fullFolder(clusterID string, incarnation uint64) string {
	return folder(clusterID, incarnation) + "full/"
}

func logFolder(clusterID string, incarnation uint64) string {
	return folder(clusterID, incarnation) + "log/"
}

func chunkName(n int) string { return fmt.Sprintf("rows-%05d.zst", n) }

func segmentName(first, last uint64) string { return fmt.Sprintf("%020d-%020d.zst", first, last) }

// Place is the parsed name of a backup object.
type Place struct {
	ClusterID   string
	Incarnation uint64
	// Folder is the snapshot's folder, with a trailing slash. It is empty for a segment.
	Folder string
	// Index and ID are set for a snapshot.
	Index uint64
	ID    string
	// First and Last are the index range of a segment.
	First, Last uint64
	// File is the last element of the name.
	File string
}

// SplitName splits a name after Prefix into its elements. A GuestID is one element.
func SplitName(rest string) []string {
	e := strings.Split(rest, "/")
	if len(e) > 1 && strings.HasSuffix(e[0], GuestSuffix) {
		return slices.Replace(e, 0, 2, e[0]+"/"+e[1])
	}
	return e
}

// parseName parses the name of a backup object. ok is false for any other name.
func parseName(name string) (p Place, ok bool) {
	rest, ok := strings.CutPrefix(name, Prefix)
	e := SplitName(rest)
	if !ok || len(e) < 4 || e[0] == "" {
		return p, false
	}
	p.ClusterID, p.File = e[0], e[len(e)-1]
	if p.Incarnation, ok = parseNumber(e[1]); !ok {
		return p, false
	}
	switch {
	case e[2] == "full" && len(e) == 5 && p.File != "":
		index, id, found := strings.Cut(e[3], "-")
		p.Index, ok = parseNumber(index)
		p.ID = id
		p.Folder = fullFolder(p.ClusterID, p.Incarnation) + e[3] + "/"
		return p, ok && found && id != ""
	case e[2] == "log" && len(e) == 4:
		first, last, found := strings.Cut(strings.TrimSuffix(p.File, ".zst"), "-")
		var lastOK bool
		p.First, ok = parseNumber(first)
		p.Last, lastOK = parseNumber(last)
		return p, ok && lastOK && found && strings.HasSuffix(p.File, ".zst") && p.First > 0 && p.First <= p.Last
	}
	return p, false
}

// parseNumber parses a number of exactly 20 digits.
func parseNumber(s string) (uint64, bool) {
	if len(s) != digits || strings.Trim(s, "0123456789") != "" {
		return 0, false
	}
	n, err := strconv.ParseUint(s, 10, 64)
	return n, err == nil
}
