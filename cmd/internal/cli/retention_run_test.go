package cli

import (
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"
)

func TestDeleteBatchesLimitSizeAndMarkLastBatch(t *testing.T) {
	for _, tags := range []int{1, 2 * deleteBatchSize, 2*deleteBatchSize + 1} {
		sent := 0
		for _, part := range deleteBatches(planOf(tags, strings.Repeat("r", 255)).GetVerdicts()) {
			if sent += len(part.GetVerdicts()); proto.Size(part) > 3<<20 || part.GetMore() != (sent < tags) {
				t.Errorf("at %d of %d: %d bytes, more: %t", sent, tags, proto.Size(part), part.GetMore())
			}
		}
		if sent != tags {
			t.Errorf("sent %d of %d", sent, tags)
		}
	}
}
