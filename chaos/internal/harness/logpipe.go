package harness

import (
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"sync"
	"syscall"
	"testing"
)

// LogPipe copies the output of a process from a pipe to its log file, like a container runtime or a log shipper, and can
// be stalled. Only processes with fault injection have one; the others write to the file directly.
type LogPipe struct {
	pipe *os.File
	done chan struct{} // closed when all output has been copied

	changed *sync.Cond // its lock guards the fields below
	stalled bool       // a stall was requested
	blocked bool       // the copier is stalled and no longer reads
}

// enablesFaults reports whether an environment entry enables fault injection.
func enablesFaults(line string) bool { return strings.HasPrefix(line, "PONTOON_FAULTS=") }

// attachLogPipe puts a pipe between a command and its log file. The caller calls started after starting the command.
func attachLogPipe(t testing.TB, cmd *exec.Cmd, log *os.File) (k *LogPipe, started func()) {
	t.Helper()
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	cmd.Stdout, cmd.Stderr = w, w
	k = &LogPipe{pipe: r, done: make(chan struct{}), changed: sync.NewCond(new(sync.Mutex))}
	return k, func() {
		w.Close() // the process has its own descriptor
		go func() {
			defer close(k.done)
			if _, err := io.Copy(k.writerTo(log), r); err != nil {
				t.Errorf("capture the log of %s: %v", cmd.Path, err)
			}
		}()
	}
}

// writerTo returns a writer to the log that blocks while the pipe is stalled.
func (k *LogPipe) writerTo(log *os.File) io.Writer {
	return writerFunc(func(b []byte) (int, error) {
		k.changed.L.Lock()
		for k.stalled {
			k.blocked = true
			k.changed.Broadcast()
			k.changed.Wait()
		}
		k.blocked = false
		k.changed.L.Unlock()
		return log.Write(b)
	})
}

type writerFunc func([]byte) (int, error)

func (f writerFunc) Write(b []byte) (int, error) { return f(b) }

func (k *LogPipe) setStalled(stalled bool) {
	k.changed.L.Lock()
	defer k.changed.L.Unlock()
	k.stalled = stalled
	k.changed.Broadcast()
}

// Stall stops reading and fills the pipe, so that every write of the process blocks until the returned function is called.
func (k *LogPipe) Stall() (resume func(), err error) {
	resume = func() { k.setStalled(false) }
	k.setStalled(true)
	defer func() {
		if err != nil {
			resume()
		}
	}()
	// Open the pipe again, so that O_NONBLOCK does not affect the process's descriptor.
	own, err := os.OpenFile(fmt.Sprintf("/proc/self/fd/%d", k.pipe.Fd()), os.O_WRONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		return nil, err
	}
	defer own.Close()
	// The copier notices the stall only after a read, so give it data. A full pipe already has some.
	if _, err := syscall.Write(int(own.Fd()), []byte("nobody reads this log for a while\n")); err != nil && !errors.Is(err, syscall.EAGAIN) {
		return nil, fmt.Errorf("write to the pipe: %w", err)
	}
	k.changed.L.Lock()
	for !k.blocked {
		k.changed.Wait()
	}
	k.changed.L.Unlock()
	for _, size := range []int{4096, 64, 1} {
		line := []byte(strings.Repeat(".", size-1) + "\n")
		for err = nil; err == nil; {
			_, err = syscall.Write(int(own.Fd()), line)
		}
		if !errors.Is(err, syscall.EAGAIN) {
			return nil, fmt.Errorf("fill the pipe: %w", err)
		}
	}
	return resume, nil
}

// drain copies the remaining output of a process that has exited.
func (k *LogPipe) drain() {
	k.setStalled(false)
	<-k.done
	k.pipe.Close()
}
