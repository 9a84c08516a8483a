package cluster

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/pontoon-registry/pontoon/cluster/disk"
)

const (
	// bootsFile holds the bootHistory. It is separate from node.json, from which an earlier release would drop it.
	bootsFile = "boots.json"
	// progressFile holds the members' applied indexes by boot ID.
	progressFile = "progress.json"
	// maxBoots limits the length of a bootHistory.
	maxBoots = 64
)

// bootHistory lists the IDs of the latest starts on a data directory, oldest first. An ID has the form NUMBER-RANDOM.
type bootHistory []string

// bootNumber returns the number in a boot ID, or 0 for the ID of a release that does not number its starts.
func bootNumber(boot string) uint64 {
	prefix, _, numbered := strings.Cut(boot, "-")
	number, err := strconv.ParseUint(prefix, 10, 64)
	if !numbered || err != nil {
		return 0
	}
	return number
}

// withNewBoot returns the history with one more start.
func (h bootHistory) withNewBoot() bootHistory {
	boot := fmt.Sprintf("%d-%s", bootNumber(h.latest())+1, randomID()[:24])
	kept := h[max(0, len(h)+1-maxBoots):]
	return append(slices.Clone(kept), boot)
}

func (h bootHistory) latest() string {
	if len(h) == 0 {
		return ""
	}
	return h[len(h)-1]
}

// excludes reports whether a start certainly took place on another copy of the directory. The history must not be empty.
func (h bootHistory) excludes(boot string) bool {
	return bootNumber(boot) >= bootNumber(h[0]) && !slices.Contains(h, boot)
}

func (d *directory) loadBoots() (bootHistory, error) {
	var history bootHistory
	err := disk.ReadJSON(filepath.Join(d.path, bootsFile), &history)
	if err == nil || errors.Is(err, fs.ErrNotExist) || d.currentIdentity().ClusterID == "" {
		return history, nil // No peer has recorded a start of a node that is in no cluster.
	}
	return nil, fmt.Errorf("read %s: %w; if the file is damaged, %s", bootsFile, err, disk.StartAnew)
}

func (d *directory) saveBoots(history bootHistory) error {
	if err := disk.WriteJSON(filepath.Join(d.path, bootsFile), history); err != nil {
		return fmt.Errorf("record this start: %w", err)
	}
	return nil
}

// loadProgress returns nothing if the file is missing or damaged, because it is only evidence about other nodes.
func (d *directory) loadProgress() map[string]uint64 {
	var progress map[string]uint64
	if disk.ReadJSON(filepath.Join(d.path, progressFile), &progress) != nil {
		return nil
	}
	return progress
}

func (d *directory) saveProgress(progress map[string]uint64) error {
	return disk.WriteJSON(filepath.Join(d.path, progressFile), progress)
}
