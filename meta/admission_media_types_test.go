package meta

import (
	"testing"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

func TestAnImageThatDockerUnpacksCannotPassAsAnAttestation(t *testing.T) {
	for _, layer := range []string{"application/vnd.docker.layer+json", "application/VND.Docker.x+json", "application/vnd.oci.IMAGE.layer+json"} {
		t.Run(layer, func(t *testing.T) {
			c := newAdmissionFixture(t, failClosed)
			c.must(c.text(`set_scanners {}`))
			d := c.stored(c.imageOf(imageConfigs[0], layer, "image", ""))
			c.expect(c.move(d), "denied", "it is not scanned")
			c.pulls("prod", d, "denied")
			if platforms, err := c.view().Platforms(app, d); err != nil || len(platforms) != 1 {
				t.Errorf("platforms to scan: got %v, %v, expected the image", platforms, err)
			}
		})
	}
}

func TestLayerTypesKeepTheirMeaningForTagMovesBeforeVersion10(t *testing.T) {
	c := newAdmissionFixture(t, cleanProdPulls)
	d := c.stored(c.imageOf(imageConfigs[0], "application/vnd.docker.layer+json", "image", ""))
	c.expect(c.view().MayMove(app, "prod", d, c.wall), "pending")
	before, err := c.view().Suppose()
	c.must(err)
	before.system = &metav1.System{Version: version9}
	c.must(before.MayMove(app, "prod", d, c.wall))
}
