package harness

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
)

// TestStalledLogPipeBlocksTheWriter checks that a stalled pipe blocks the writer and loses no output.
func TestStalledLogPipeBlocksTheWriter(t *testing.T) {
	log, err := os.Create(t.TempDir() + "/log")
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	cmd := exec.Command("cat")
	in, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	k, started := attachLogPipe(t, cmd, log)
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	started()
	for i := range 3 {
		resume, err := k.Stall()
		if err != nil {
			t.Fatal(err)
		}
		fmt.Fprintf(in, "line %d\n", i)
		own, err := os.OpenFile(fmt.Sprintf("/proc/self/fd/%d", k.pipe.Fd()), os.O_WRONLY|syscall.O_NONBLOCK, 0)
		if err != nil {
			t.Fatal(err)
		}
		if n, err := syscall.Write(int(own.Fd()), []byte("x")); !errors.Is(err, syscall.EAGAIN) {
			t.Errorf("the pipe accepted %d more bytes, %v", n, err)
		}
		own.Close()
		resume()
	}
	in.Close()
	if err := cmd.Wait(); err != nil {
		t.Error(err)
	}
	k.drain()
	if told, err := os.ReadFile(log.Name()); err != nil || strings.Count(string(told), "line ") != 3 {
		t.Errorf("the log has %d bytes and is incomplete, %v", len(told), err)
	}
}
