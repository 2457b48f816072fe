package main

// The first half of SCTP's handshake (RFC 9260), on raw sockets: INIT, answered by INIT ACK.

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
	"math/rand/v2"
	"net"
	"net/netip"
	"os"
	"strconv"
	"strings"
	"time"
)

const (
	rawSCTP      = "ip:132"
	chunkInit    = 1
	chunkInitAck = 2
)

// packet is a common header and one INIT or INIT ACK chunk.
type packet struct {
	Source, Destination       uint16
	VerificationTag, Checksum uint32
	Chunk, Flags              uint8
	Length                    uint16
	InitiateTag, Window       uint32
	OutStreams, InStreams     uint16
	InitialTSN                uint32
}

func (p packet) encode() []byte {
	var parameters []byte
	if p.Chunk == chunkInitAck {
		parameters = []byte{0, 7, 0, 8, 0, 0, 0, 0} // The mandatory State Cookie.
	}
	p.Length, p.Window, p.OutStreams, p.InStreams = uint16(20+len(parameters)), 65535, 1, 1
	data, _ := binary.Append(nil, binary.BigEndian, p)
	data = append(data, parameters...)
	binary.LittleEndian.PutUint32(data[8:], crc32.Checksum(data, crc32.MakeTable(crc32.Castagnoli)))
	return data
}

// receive waits for a chunk to a port. A raw socket gets the packets of all ports.
func receive(socket *net.IPConn, chunk uint8, port uint16) (p packet, from net.Addr, err error) {
	data := make([]byte, 1500)
	for {
		size, from, err := socket.ReadFrom(data)
		if err != nil {
			return p, nil, err
		}
		_, err = binary.Decode(data[:size], binary.BigEndian, &p)
		if err == nil && p.Chunk == chunk && p.Destination == port {
			return p, from, nil
		}
	}
}

func connectSCTP(target string, timeout time.Duration) error {
	server, err := netip.ParseAddrPort(target)
	if err != nil {
		return err
	}
	socket, err := net.DialIP(rawSCTP, nil, &net.IPAddr{IP: server.Addr().AsSlice()})
	if err != nil {
		return err
	}
	request := packet{Source: 32768 + rand.N[uint16](28000), Destination: server.Port(), Chunk: chunkInit, InitiateTag: rand.Uint32() | 1}
	if _, err := socket.Write(request.encode()); err != nil {
		return err
	}
	if timeout > 0 {
		socket.SetDeadline(time.Now().Add(timeout))
	}
	for {
		reply, _, err := receive(socket, chunkInitAck, request.Source)
		if err != nil || reply.Source == request.Destination && reply.VerificationTag == request.InitiateTag {
			return err
		}
	}
}

// serveSCTP answers on the port of the variable SERVE_SCTP_PORT_n. It binds each address separately, so
// that a node replies from the address that was probed.
func serveSCTP() error {
	_, variable, _ := strings.Cut(strings.Join(os.Environ(), "\n"), "SERVE_SCTP_PORT_")
	number, _, _ := strings.Cut(variable, "=")
	port, err := strconv.ParseUint(number, 10, 16)
	if err != nil {
		return errors.New("set SERVE_SCTP_PORT_n to serve port n")
	}
	addresses, err := net.InterfaceAddrs()
	if err != nil {
		return err
	}
	failed := make(chan error)
	for _, address := range addresses {
		if ip := address.(*net.IPNet).IP; ip.IsGlobalUnicast() {
			go func() { failed <- answer(ip, uint16(port)) }()
		}
	}
	return <-failed
}

func answer(ip net.IP, port uint16) error {
	socket, err := net.ListenIP(rawSCTP, &net.IPAddr{IP: ip})
	if err != nil {
		return err
	}
	for {
		request, client, err := receive(socket, chunkInit, port)
		if err != nil {
			return err
		}
		reply := packet{Source: port, Destination: request.Source, VerificationTag: request.InitiateTag, Chunk: chunkInitAck, InitiateTag: rand.Uint32() | 1}
		if _, err := socket.WriteTo(reply.encode(), client); err != nil {
			return err
		}
	}
}
