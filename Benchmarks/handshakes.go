// Opens TLS connections at a steady rate. Each one makes a full handshake, exchanges the settings of HTTP/2, and closes.
//
//	handshakes ADDRESS PER_SECOND SECONDS
//
// It prints how many connections per second were served. A client on OpenSSL 3.0 needs three times as much CPU time, which
// a small machine then lacks for the server.
package main

import (
	"crypto/tls"
	"fmt"
	"io"
	"log"
	"os"
	"strconv"
	"sync"
	"time"
)

const greeting = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + "\x00\x00\x00\x04\x00\x00\x00\x00\x00"

// Connections that may be open at once. If the server falls behind, the rate drops.
const maxOpen = 500

func connect(address string) error {
	// The server has a certificate that was made for this run.
	connection, err := tls.Dial("tcp", address, &tls.Config{InsecureSkipVerify: true, NextProtos: []string{"h2"}})
	if err != nil {
		return err
	}
	defer connection.Close()
	if _, err := io.WriteString(connection, greeting); err != nil {
		return err
	}
	_, err = connection.Read(make([]byte, 256))
	return err
}

func number(text string) int {
	value, err := strconv.Atoi(text)
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func main() {
	address, rate, seconds := os.Args[1], number(os.Args[2]), number(os.Args[3])
	open := make(chan struct{}, maxOpen)
	var all sync.WaitGroup
	start := time.Now()
	for i := 0; i < rate*seconds; i++ {
		time.Sleep(time.Until(start.Add(time.Duration(i) * time.Second / time.Duration(rate))))
		open <- struct{}{}
		all.Add(1)
		go func() {
			defer all.Done()
			if err := connect(address); err != nil {
				log.Fatal(err)
			}
			<-open
		}()
	}
	all.Wait()
	fmt.Println(float64(rate*seconds) / time.Since(start).Seconds())
}
