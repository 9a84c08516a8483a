package blobstest

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
)

// startSeaweedFS runs a version of SeaweedFS from the conda environment $SEAWEEDFS_DIR/VERSION.
func startSeaweedFS(t testing.TB, version string) S3Server {
	const install = "export SEAWEEDFS_DIR=$HOME/seaweedfs; micromamba create -y -p $SEAWEEDFS_DIR/%s -c conda-forge seaweedfs=%[1]s"
	in := newInstallation(t, fmt.Sprintf(install, version))
	identities := in.write("s3.json", fmt.Sprintf(`{"identities": [{"name": "pontoon", "actions": ["Admin", "Read", "Write", "List"],
		"credentials": [{"accessKey": "pontoon", "secretKey": %q}]}]}`, realServerSecret))
	args := []string{
		"-logtostderr", "server", "-dir=" + in.dir, "-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-master.telemetry=false", "-master.peers=none",
		"-master.volumeSizeLimitMB=256", "-volume.max=100", "-volume.minFreeSpace=100MiB",
		"-filer", "-filer.localSocket=" + in.path("filer.sock"),
		"-s3", "-s3.config=" + identities, "-s3.port.iceberg=0", "-s3.localSocket=" + in.path("s3.sock"),
	}
	ports := in.ports(8)
	for i, service := range []string{"s3", "master", "volume", "filer"} {
		args = append(args, "-"+service+".port="+ports[2*i], "-"+service+".port.grpc="+ports[2*i+1])
	}
	in.start(filepath.Join(os.Getenv("SEAWEEDFS_DIR"), version, "bin", "weed"), args...)
	return in.createBucket(ports[0], "pontoon")
}
