// The API servers of control_plane.py. The program stores the objects of a cluster, starts to write and watch, and prints {}.
// Then it answers each command on its input with one line of JSON. It needs Debian's golang-go and golang-etcd-server-dev.
//
//	begin          start a measurement
//	end            finish the measurement and print its figures
//	list           list all objects in pages
//	snapshot       download a backup
//	trickle TIME   read all pods slowly with RangeStream
//	audit          stop writing, and compare the store and the watchers with the acknowledged writes
package main

import (
	"bufio"
	"bytes"
	"context"
	"encoding/binary"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"log"
	"math/rand"
	"os"
	"runtime/debug"
	"sort"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/etcdserver/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
)

const (
	apiServers         = 3
	writersPerResource = 200
	maxQueuedWrites    = 1024 // for each writer
	keysPerPage        = 10000
	keysPerFill        = 32
	eventsPerLease     = 1000
	leaseSeconds       = 60
	leaseReuse         = 6 * time.Second
	trickleBytesPerSec = 1000000
	retryDelay         = 50 * time.Millisecond
	attemptTimeout     = 30 * time.Second
	writeTimeout       = 2 * time.Minute
	catchUpTimeout     = 30 * time.Second
	unknownRevision    = -1
)

var (
	endpoints  = flag.String("endpoints", "", "host:port, separated by commas")
	nodes      = flag.Int("nodes", 5000, "of the Kubernetes cluster")
	rateFactor = flag.Float64("rate-factor", 1, "multiplies the rates of writes")

	pods      = &resource{name: "pods", meanBytes: 10000, perNode: 9, period: 40 * time.Second}
	resources = []*resource{
		{name: "leases", meanBytes: 600, perNode: 1, period: 10 * time.Second},
		{name: "minions", meanBytes: 20000, perNode: 1, period: 300 * time.Second},
		pods,
		{name: "events", meanBytes: 1000, period: 50 * time.Second},
	}
	background = context.Background()
	manifests  []byte
	isStopping atomic.Bool
	writing    sync.WaitGroup
)

type reply map[string]interface{}

// A resource is one kind of object.
type resource struct {
	name      string
	meanBytes int
	perNode   int           // With 0, each write creates an object that expires with a lease.
	period    time.Duration // Each node causes one write in this time.

	connections  [apiServers]*grpc.ClientConn
	revisions    []int64 // Each object belongs to one writer, so its revision needs no lock.
	acknowledged history
	watched      [apiServers]history
}

// A history summarizes a set of revisions, in any order.
type history struct{ count, checksum, newest atomic.Int64 }

func (h *history) add(revision int64) {
	h.count.Add(1)
	h.checksum.Add(revision * revision)
	for old := h.newest.Load(); old < revision && !h.newest.CompareAndSwap(old, revision); old = h.newest.Load() {
	}
}

// A measurement covers the writes that are due between `begin` and `end`, however late they finish.
type measurement struct {
	begin, end, lastAck time.Time
	latencies, lags     []time.Duration
	pause               time.Duration
	unfinished          sync.WaitGroup
}

var (
	lock            sync.Mutex // It guards the variables of this group.
	current         *measurement
	retries, errors int
	lastProblem     string
)

func count(counter *int, problem interface{}) {
	lock.Lock()
	defer lock.Unlock()
	*counter++
	if counter == &errors || errors == 0 {
		lastProblem = fmt.Sprint(problem)
	}
}

// problems returns the retries and errors since its last call.
func problems() reply {
	lock.Lock()
	defer lock.Unlock()
	result := reply{"retries": retries, "errors": errors, "problem": lastProblem}
	retries, errors, lastProblem = 0, 0, ""
	return result
}

func (m *measurement) covers(due time.Time) bool {
	return m != nil && !due.Before(m.begin) && (m.end.IsZero() || due.Before(m.end))
}

func begin() {
	lock.Lock()
	defer lock.Unlock()
	current = &measurement{begin: time.Now(), lastAck: time.Now()}
}

func end() reply {
	lock.Lock()
	m := current
	m.end = time.Now()
	lock.Unlock()
	m.unfinished.Wait()
	awaitWatchers()
	lock.Lock()
	current = nil
	lock.Unlock()
	result := problems()
	result["writes"], result["events"], result["pause"] = len(m.latencies), len(m.lags), m.pause.Seconds()*1000
	result["p50"], result["p99"], result["max"] = percentile(m.latencies, 50), percentile(m.latencies, 99), percentile(m.latencies, 100)
	result["lag"] = percentile(m.lags, 99)
	return result
}

// percentile returns milliseconds.
func percentile(samples []time.Duration, percent int) float64 {
	if len(samples) == 0 {
		return 0
	}
	sort.Slice(samples, func(a, b int) bool { return samples[a] < samples[b] })
	return samples[(len(samples)*percent+99)/100-1].Seconds() * 1000
}

// Large responses stay encoded, and `each` reads them in place. So the client leaves the processors to the members.
type encoded []byte

type lazyCodec struct{}

func (lazyCodec) String() string { return "proto" }

func (lazyCodec) Marshal(message interface{}) ([]byte, error) {
	return message.(interface{ Marshal() ([]byte, error) }).Marshal()
}

func (lazyCodec) Unmarshal(data []byte, message interface{}) error {
	if target, ok := message.(*encoded); ok {
		*target = data
		return nil
	}
	return message.(interface{ Unmarshal([]byte) error }).Unmarshal(data)
}

// Field numbers of proto/rpc.proto.
const (
	rangeHeader, rangeKeyValues, rangeMore, headerRevision = 1, 2, 3, 3
	watchCanceled, watchEvents, eventType, eventKeyValue   = 4, 11, 1, 2
	keyField, modRevisionField, valueField                 = 1, 3, 5
)

// each visits every occurrence of a field. The messages of etcd have only varints and fields with a length.
func (message encoded) each(field uint64, visit func(number int64, content encoded)) {
	for len(message) > 0 {
		tag, tagBytes := binary.Uvarint(message)
		number, numberBytes := binary.Uvarint(message[tagBytes:])
		message = message[tagBytes+numberBytes:]
		var content encoded
		if tag&7 == 2 {
			content, message = message[:number], message[number:]
		}
		if tag>>3 == field {
			visit(int64(number), content)
		}
	}
}

func (message encoded) number(field uint64) (last int64) {
	message.each(field, func(number int64, _ encoded) { last = number })
	return
}

func (message encoded) field(field uint64) (last encoded) {
	message.each(field, func(_ int64, content encoded) { last = content })
	return
}

func dial(server int, options ...grpc.DialOption) *grpc.ClientConn {
	addresses := strings.Split(*endpoints, ",")
	// gRPC's own delays would hide how soon a member is back.
	reconnect := grpc.ConnectParams{Backoff: backoff.Config{BaseDelay: retryDelay, Multiplier: 1, MaxDelay: retryDelay},
		MinConnectTimeout: attemptTimeout}
	connection, err := grpc.Dial(addresses[server%len(addresses)], append(options, grpc.WithInsecure(), grpc.WithConnectParams(reconnect),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(1<<31-1), grpc.CallCustomCodec(lazyCodec{})))...)
	if err != nil {
		log.Fatal(err)
	}
	return connection
}

func scatter(object int) uint32 { return uint32(object) * 0x85ebca6b }

func (r *resource) key(object int) []byte {
	return []byte(fmt.Sprintf("/registry/%s/space-%03d/app-%08x", r.name, object%500, scatter(object)))
}

func (r *resource) all() *pb.RangeRequest {
	return &pb.RangeRequest{Key: []byte("/registry/" + r.name + "/"), RangeEnd: []byte("/registry/" + r.name + "0")}
}

// stamp is the start of a value. It tells a watcher its lag, and it lets a writer recognize its own write.
func stamp(due time.Time) []byte {
	return binary.LittleEndian.AppendUint64(nil, uint64(due.UnixNano()))
}

// put makes one object in 16 four times as large as the mean. The others have 55 to 103 % of it, and vary with each version.
func (r *resource) put(object int, due time.Time, lease int64) *pb.RequestOp {
	seed, percent := int(scatter(object)>>8), 400
	if object%16 != 0 {
		percent = 55 + seed%40 + rand.Intn(10)
	}
	text := manifests[seed%(len(manifests)/2):][:r.meanBytes*percent/100-8]
	request := &pb.PutRequest{Key: r.key(object), Value: append(stamp(due), text...), Lease: lease}
	return &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: request}}
}

// fill stores the objects that exist before the load starts.
func (r *resource) fill() {
	r.revisions = make([]int64, r.perNode**nodes)
	var taken atomic.Int64
	var fillers sync.WaitGroup
	take := func() int { return int(taken.Add(keysPerFill)) - keysPerFill }
	for filler := 0; filler < 4; filler++ {
		fillers.Add(1)
		go func() {
			defer fillers.Done()
			for first := take(); first < len(r.revisions); first = take() {
				var puts []*pb.RequestOp
				for len(puts) < keysPerFill && first+len(puts) < len(r.revisions) {
					puts = append(puts, r.put(first+len(puts), time.Now(), 0))
				}
				response, err := pb.NewKVClient(r.connections[0]).Txn(background, &pb.TxnRequest{Success: puts})
				if err != nil {
					log.Fatal("cannot store the objects: ", err)
				}
				for offset := range puts {
					r.revisions[first+offset] = response.Header.Revision
				}
			}
		}()
	}
	fillers.Wait()
}

type write struct {
	object      int
	due         time.Time
	measurement *measurement
}

// schedule issues writes at a fixed rate, even if the store falls behind.
func (r *resource) schedule() {
	defer writing.Done()
	var queues [writersPerResource]chan write
	for writer := range queues {
		queues[writer] = make(chan write, maxQueuedWrites)
		defer close(queues[writer])
		writing.Add(1)
		go r.serve(queues[writer], writer%apiServers)
	}
	interval := time.Duration(float64(r.period) / float64(*nodes) / *rateFactor)
	for number, due := 0, time.Now(); !isStopping.Load(); number, due = number+1, due.Add(interval) {
		time.Sleep(time.Until(due))
		next := write{object: number, due: due}
		if r.perNode > 0 {
			next.object = rand.Intn(len(r.revisions))
		}
		lock.Lock()
		if current != nil && current.end.IsZero() {
			next.measurement = current
			current.unfinished.Add(1)
		}
		lock.Unlock()
		queues[next.object%writersPerResource] <- next
	}
}

// serve is one writer. It repeats a failed write at the next member.
func (r *resource) serve(queue chan write, server int) {
	defer writing.Done()
	for next := range queue {
		err := r.attempt(next, r.connections[server])
		for tries := 1; err != nil && time.Since(next.due) < writeTimeout; tries++ {
			count(&retries, err)
			time.Sleep(retryDelay)
			err = r.attempt(next, r.connections[(server+tries)%apiServers])
		}
		if err != nil {
			count(&errors, err)
			if r.perNode > 0 {
				r.revisions[next.object] = unknownRevision
			}
		}
		lock.Lock()
		now := time.Now()
		if current != nil && err == nil {
			if pause := now.Sub(current.lastAck); pause > current.pause {
				current.pause = pause
			}
			current.lastAck = now
		}
		if m := next.measurement; m != nil {
			m.latencies = append(m.latencies, now.Sub(next.due))
			m.unfinished.Done()
		}
		lock.Unlock()
	}
}

// attempt sends the transaction of Kubernetes: put the object if its revision is the known one, and otherwise read it.
func (r *resource) attempt(w write, connection *grpc.ClientConn) (err error) {
	if time.Since(w.due) > writeTimeout {
		return context.DeadlineExceeded
	}
	ctx, cancel := context.WithTimeout(background, attemptTimeout)
	defer cancel()
	var lease int64
	known := new(int64)
	if r.perNode > 0 {
		known = &r.revisions[w.object]
	} else if lease, err = eventLease(ctx, connection); err != nil {
		return err
	}
	put := r.put(w.object, w.due, lease)
	key := put.GetRequestPut().Key
	response, err := pb.NewKVClient(connection).Txn(ctx, &pb.TxnRequest{
		Compare: []*pb.Compare{{Target: pb.Compare_MOD, Key: key, TargetUnion: &pb.Compare_ModRevision{ModRevision: *known}}},
		Success: []*pb.RequestOp{put},
		Failure: []*pb.RequestOp{{Request: &pb.RequestOp_RequestRange{RequestRange: &pb.RangeRequest{Key: key}}}},
	})
	if err != nil {
		return err
	}
	revision := response.Header.Revision
	if !response.Succeeded {
		found := response.Responses[0].GetResponseRange().Kvs
		if revision = 0; len(found) > 0 {
			revision = found[0].ModRevision
		}
		// If the stamp matches, an earlier attempt took effect, and only its response was lost.
		if revision == 0 || !bytes.HasPrefix(found[0].Value, stamp(w.due)) {
			conflict := fmt.Errorf("lost write: %s has revision %d, not %d", key, revision, *known)
			if *known != unknownRevision {
				count(&errors, conflict)
			}
			*known = revision
			return r.attempt(w, connection)
		}
	}
	*known = revision
	r.acknowledged.add(revision)
	return nil
}

var sharedLease struct {
	sync.Mutex
	id      int64
	uses    int
	granted time.Time
}

// eventLease lets events share a lease for a while, as Kubernetes does.
func eventLease(ctx context.Context, connection *grpc.ClientConn) (int64, error) {
	sharedLease.Lock()
	defer sharedLease.Unlock()
	if sharedLease.uses >= eventsPerLease || time.Since(sharedLease.granted) > leaseReuse {
		response, err := pb.NewLeaseClient(connection).LeaseGrant(ctx, &pb.LeaseGrantRequest{TTL: leaseSeconds})
		if err != nil {
			return 0, err
		}
		sharedLease.id, sharedLease.uses, sharedLease.granted = response.ID, 0, time.Now()
	}
	sharedLease.uses++
	return sharedLease.id, nil
}

// watch is the watcher of one API server. If its stream breaks, it resumes at the next member.
func (r *resource) watch(server int, revision int64) {
	for member := server; ; member++ {
		err := r.follow(r.connections[member%apiServers], &r.watched[server], &revision)
		if err == nil {
			count(&errors, "the store canceled a watcher of "+r.name)
			return
		}
		count(&retries, err)
		time.Sleep(retryDelay)
	}
}

// follow receives the events after `revision` and advances it. It returns nil if the store cancels the watcher.
func (r *resource) follow(connection *grpc.ClientConn, seen *history, revision *int64) error {
	ctx, cancel := context.WithCancel(background)
	defer cancel()
	stream, err := pb.NewWatchClient(connection).Watch(metadata.AppendToOutgoingContext(ctx, "hasleader", "true"))
	if err != nil {
		return err
	}
	create := &pb.WatchCreateRequest{Key: r.all().Key, RangeEnd: r.all().RangeEnd, StartRevision: *revision + 1, PrevKv: true}
	err = stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: create}})
	for response := encoded(nil); err == nil && response.number(watchCanceled) == 0; err = stream.RecvMsg(&response) {
		response.each(watchEvents, func(_ int64, event encoded) {
			object := event.field(eventKeyValue)
			*revision = object.number(modRevisionField)
			if isDeletion := event.number(eventType) != 0; isDeletion {
				return
			}
			due := time.Unix(0, int64(binary.LittleEndian.Uint64(object.field(valueField))))
			lock.Lock()
			if current.covers(due) {
				current.lags = append(current.lags, time.Since(due))
			}
			lock.Unlock()
			seen.add(*revision)
		})
	}
	return err
}

// awaitWatchers waits for the events of all acknowledged writes, so a stuck watcher cannot look like one without lag.
func awaitWatchers() {
	deadline := time.Now().Add(catchUpTimeout)
	for _, r := range resources {
		newest := r.acknowledged.newest.Load()
		for server := range r.watched {
			for r.watched[server].newest.Load() < newest {
				if time.Now().After(deadline) {
					count(&errors, "a watcher of "+r.name+" does not catch up")
					break
				}
				time.Sleep(time.Millisecond)
			}
		}
	}
}

// list visits all objects at one revision.
func (r *resource) list(keysOnly bool, visit func(object encoded)) {
	connection, request := dial(0), r.all()
	defer connection.Close()
	request.Limit, request.KeysOnly = keysPerPage, keysOnly
	for {
		var page, last encoded
		if err := connection.Invoke(background, "/etcdserverpb.KV/Range", request, &page); err != nil {
			count(&errors, err)
			return
		}
		page.each(rangeKeyValues, func(_ int64, object encoded) {
			last = object
			visit(object)
		})
		if page.number(rangeMore) == 0 {
			return
		}
		if request.Revision == 0 {
			request.Revision = page.field(rangeHeader).number(headerRevision)
		}
		request.Key = []byte(string(last.field(keyField)) + "\x00")
	}
}

// download reads a stream to its end, and calls `pace` with the size of each message.
func download(ctx context.Context, connection *grpc.ClientConn, method string, request interface{}, pace func(bytes int)) error {
	stream, err := connection.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true}, method)
	if err != nil {
		return err
	}
	// RecvMsg reports the errors of these two calls.
	stream.SendMsg(request)
	stream.CloseSend()
	for {
		var message encoded
		if err := stream.RecvMsg(&message); err == io.EOF {
			return nil
		} else if err != nil {
			return err
		}
		pace(len(message))
	}
}

func snapshot() {
	connection := dial(0)
	defer connection.Close()
	if err := download(background, connection, "/etcdserverpb.Maintenance/Snapshot", &pb.SnapshotRequest{}, func(int) {}); err != nil {
		count(&errors, err)
	}
}

// trickle streams the pods until the time is over. Its window is small and fixed, so the server has to hold back the rest.
func trickle(duration time.Duration) reply {
	connection := dial(0, grpc.WithInitialWindowSize(1<<16))
	defer connection.Close()
	ctx, cancel := context.WithCancel(background)
	time.AfterFunc(duration, cancel)
	pace := func(bytes int) {
		select {
		case <-time.After(time.Duration(bytes) * time.Second / trickleBytesPerSec):
		case <-ctx.Done():
		}
	}
	for ctx.Err() == nil {
		err := download(ctx, connection, "/etcdserverpb.KV/RangeStream", pods.all(), pace)
		if status.Code(err) == codes.Unimplemented {
			return reply{"skipped": "the server has no RangeStream"}
		} else if err != nil && ctx.Err() == nil {
			count(&errors, err)
			break
		}
	}
	return reply{}
}

func audit() reply {
	isStopping.Store(true)
	writing.Wait()
	awaitWatchers()
	for _, r := range resources {
		for server := range r.watched {
			seen, written := &r.watched[server], &r.acknowledged
			if seen.count.Load() != written.count.Load() || seen.checksum.Load() != written.checksum.Load() {
				count(&errors, fmt.Sprintf("%d events of %s do not match %d writes", seen.count.Load(), r.name, written.count.Load()))
			}
		}
		stored := map[string]int64{}
		r.list(true, func(object encoded) { stored[string(object.field(keyField))] = object.number(modRevisionField) })
		for object, revision := range r.revisions {
			if key := string(r.key(object)); revision != unknownRevision && stored[key] != revision {
				count(&errors, fmt.Sprintf("lost write: %s has revision %d, not %d", key, stored[key], revision))
			}
		}
	}
	return problems()
}

func start() {
	for len(manifests) < 1<<20 {
		manifests = fmt.Appendf(manifests, `{"f:spec%d":{"image":"registry/app-%d","hash":"%08x"}},`, rand.Intn(40), rand.Intn(9), rand.Uint32())
	}
	for _, r := range resources {
		for server := range r.connections {
			r.connections[server] = dial(server)
		}
		r.fill()
	}
	for _, r := range resources {
		for server, connection := range r.connections {
			// This read waits until the member has applied the objects.
			response, err := pb.NewKVClient(connection).Range(background, &pb.RangeRequest{Key: r.key(0)})
			if err != nil {
				log.Fatal(err)
			}
			go r.watch(server, response.Header.Revision)
		}
	}
	for _, r := range resources {
		writing.Add(1)
		go r.schedule()
	}
}

func main() {
	flag.Parse()
	debug.SetGCPercent(400)
	start()
	output := json.NewEncoder(os.Stdout)
	output.Encode(reply{})
	for input := bufio.NewScanner(os.Stdin); input.Scan(); {
		result := reply{}
		switch command, argument, _ := strings.Cut(input.Text(), " "); command {
		case "begin":
			begin()
		case "end":
			result = end()
		case "list":
			for _, r := range resources {
				r.list(false, func(encoded) {})
			}
		case "snapshot":
			snapshot()
		case "trickle":
			duration, _ := time.ParseDuration(argument)
			result = trickle(duration)
		case "audit":
			result = audit()
		default:
			log.Fatal("unknown command: ", command)
		}
		output.Encode(result)
	}
}
