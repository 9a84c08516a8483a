package harness

import (
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"
)

// Copy is an object in the store of a region.
type Copy struct {
	Region int
	Key    string
}

// CopyFinder reads the directories of the regions' S3 servers, independently of the nodes' records. It is safe for concurrent use.
type CopyFinder struct {
	Buckets []*Bucket
	digests sync.Map // key → digest; a key is never reused for other content
}

// Find returns the copies of each digest. It reads each key only once, so it does not detect corruption.
func (f *CopyFinder) Find() map[string][]Copy {
	copies := map[string][]Copy{}
	for region, b := range f.Buckets {
		root := os.DirFS(filepath.Join(b.Root, b.Name))
		_ = fs.WalkDir(root, ".", func(key string, entry fs.DirEntry, err error) error { // never fails
			switch {
			case err != nil, key == ".": // files and whole buckets are deleted meanwhile
			case entry.IsDir():
				if !IsLayerKey(key) || strings.HasPrefix(key, ".") { // the server's temporary files are in a hidden directory
					return fs.SkipDir
				}
			default:
				digest := f.digestOf(root, key)
				copies[digest] = append(copies[digest], Copy{region, key})
			}
			return nil
		})
	}
	return copies
}

// digestOf returns the digest of a key, or "" if it has just been deleted.
func (f *CopyFinder) digestOf(root fs.FS, key string) string {
	if digest, known := f.digests.Load(key); known {
		return digest.(string)
	}
	content, err := fs.ReadFile(root, key)
	if err != nil {
		return ""
	}
	digest := DigestOf(content)
	f.digests.Store(key, digest)
	return digest
}

// CountRegions returns the number of different regions among the copies.
func CountRegions(copies []Copy) int {
	regions := map[int]bool{}
	for _, c := range copies {
		regions[c.Region] = true
	}
	return len(regions)
}
