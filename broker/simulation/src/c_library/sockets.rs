//! Sockets, over IPv4 and without names, and waiting for them.

use std::ffi::c_void;
use std::net::{Ipv4Addr, SocketAddr};

use libc::{c_int, epoll_event, sockaddr_in};

use super::arguments::Pointer;
use crate::os::threads::{self, Wait};
use crate::os::{self, Object, clock};

fn read_address(address: &Pointer<sockaddr_in>) -> os::Result<SocketAddr> {
    let address = address.get().ok_or(libc::EFAULT)?;
    Ok((Ipv4Addr::from(u32::from_be(address.sin_addr.s_addr)), u16::from_be(address.sin_port)).into())
}

fn write_address(
    address: Option<SocketAddr>,
    target: &Pointer<sockaddr_in>,
    length: &Pointer<u32>,
) -> os::Result<c_int> {
    let Some(SocketAddr::V4(address)) = address else { return Err(libc::ENOTCONN) };
    target.set(sockaddr_in {
        sin_family: libc::AF_INET as u16,
        sin_port: address.port().to_be(),
        sin_addr: libc::in_addr { s_addr: address.ip().to_bits().to_be() },
        sin_zero: [0; 8],
    });
    length.set(size_of::<sockaddr_in>() as u32);
    Ok(0)
}

fn on_socket<T>(
    descriptor: c_int,
    work: impl FnOnce(&mut os::Kernel, usize) -> os::Result<T>,
) -> os::Result<T> {
    os::with(|kernel| work(kernel, kernel.socket(descriptor)?))
}

fn poll_of(descriptor: c_int) -> os::Result<usize> {
    match os::with(|kernel| kernel.object(descriptor))? {
        Object::Poll(poll) => Ok(poll),
        _ => Err(libc::EINVAL),
    }
}

fn install_new(object: fn(usize) -> Object) -> os::Result<c_int> {
    os::with(|kernel| {
        let number = kernel.new_object_number();
        kernel.install(object(number))
    })
}

replace! {
    fn [socket](family: c_int, kind: c_int, protocol: c_int) -> c_int {
        if family == libc::AF_INET { os::with(os::Kernel::open_socket) } else { Err(libc::EAFNOSUPPORT) }
    }

    fn [bind](descriptor: c_int, address: Pointer<sockaddr_in>, length: u32) -> c_int {
        let address = read_address(&address)?;
        on_socket(descriptor, |kernel, socket| {
            if address.ip() != kernel.machine().address {
                return Err(libc::EADDRNOTAVAIL);
            }
            kernel.sockets[socket].local = Some(address);
            Ok(0)
        })
    }

    fn [listen](descriptor: c_int, backlog: c_int) -> c_int {
        on_socket(descriptor, |kernel, socket| kernel.listen(socket).map(|()| 0))
    }

    fn [accept4](descriptor: c_int, address: Pointer<sockaddr_in>, length: Pointer<u32>, flags: c_int) -> c_int {
        let (accepted, peer) = on_socket(descriptor, os::Kernel::accept)?;
        write_address(peer, &address, &length).map(|_| accepted)
    }

    fn [connect](descriptor: c_int, address: Pointer<sockaddr_in>, length: u32) -> c_int {
        let address = read_address(&address)?;
        on_socket(descriptor, |kernel, socket| {
            kernel.connect(socket, address);
            Err(libc::EINPROGRESS)
        })
    }

    fn [getsockname](descriptor: c_int, address: Pointer<sockaddr_in>, length: Pointer<u32>) -> c_int {
        write_address(on_socket(descriptor, |kernel, socket| Ok(kernel.sockets[socket].local))?, &address, &length)
    }

    fn [getpeername](descriptor: c_int, address: Pointer<sockaddr_in>, length: Pointer<u32>) -> c_int {
        write_address(on_socket(descriptor, |kernel, socket| Ok(kernel.sockets[socket].peer))?, &address, &length)
    }

    fn [setsockopt](descriptor: c_int, level: c_int, option: c_int, value: *const c_void, length: u32) -> c_int {
        Ok(0)
    }

    fn [getsockopt](descriptor: c_int, level: c_int, option: c_int, value: Pointer<c_int>, length: Pointer<u32>) -> c_int {
        if (level, option) != (libc::SOL_SOCKET, libc::SO_ERROR) {
            return Err(libc::ENOPROTOOPT);
        }
        value.set(on_socket(descriptor, |kernel, socket| Ok(kernel.sockets[socket].error.unwrap_or(0)))?);
        Ok(0)
    }

    fn [recv](descriptor: c_int, bytes: Pointer<u8>, length: usize, flags: c_int) -> isize {
        assert_eq!(flags & libc::MSG_PEEK, 0, "peeking is not simulated");
        on_socket(descriptor, |kernel, socket| kernel.receive(socket, bytes.slice_mut(length))).map(|count| count as isize)
    }

    fn [send](descriptor: c_int, bytes: Pointer<u8>, length: usize, flags: c_int) -> isize {
        on_socket(descriptor, |kernel, socket| kernel.send(socket, &[bytes.slice(length)])).map(|count| count as isize)
    }

    fn [sendmsg](descriptor: c_int, message: Pointer<libc::msghdr>, flags: c_int) -> isize {
        let message = message.get().ok_or(libc::EFAULT)?;
        let pieces = Pointer::from_register(message.msg_iov as libc::c_long);
        let pieces = pieces.pieces(message.msg_iovlen as c_int);
        on_socket(descriptor, |kernel, socket| kernel.send(socket, &pieces)).map(|count| count as isize)
    }

    fn [shutdown](descriptor: c_int, how: c_int) -> c_int {
        on_socket(descriptor, |kernel, socket| {
            kernel.shut_down(socket, how == libc::SHUT_RDWR);
            Ok(0)
        })
    }

    fn [eventfd](count: u32, flags: c_int) -> c_int {
        install_new(Object::Event)
    }

    fn [epoll_create1](flags: c_int) -> c_int {
        install_new(Object::Poll)
    }

    fn [epoll_ctl](descriptor: c_int, operation: c_int, watched: c_int, event: Pointer<epoll_event>) -> c_int {
        let poll = poll_of(descriptor)?;
        os::with(|kernel| {
            let object = kernel.object(watched)?;
            match event.get() {
                Some(event) if operation != libc::EPOLL_CTL_DEL => kernel.watch(poll, object, event.u64),
                _ => kernel.unwatch(object),
            }
            Ok(0)
        })
    }

    fn [epoll_wait](descriptor: c_int, events: Pointer<epoll_event>, count: c_int, timeout_ms: c_int) -> c_int {
        let poll = poll_of(descriptor)?;
        let deadline_ms = u64::try_from(timeout_ms).ok().map(|timeout_ms| clock::now_ms() + timeout_ms);
        loop {
            let ready = os::with(|kernel| kernel.take_events(poll, count as usize));
            for (slot, (bits, token)) in events.slice_mut(count as usize).iter_mut().zip(&ready) {
                *slot = epoll_event { events: *bits as u32, u64: *token };
            }
            if !ready.is_empty() || !threads::block(Some(Wait::Poll(poll)), deadline_ms) {
                return Ok(ready.len() as c_int);
            }
        }
    }

    // The broker only asks whether a socket is writable now.
    fn [ppoll](descriptors: Pointer<libc::pollfd>, count: libc::nfds_t, timeout: Pointer<[i64; 2]>, signals: *const c_void) -> c_int {
        assert_eq!(timeout.get(), Some([0, 0]), "waiting in poll(2) is not simulated");
        let mut ready = 0;
        for polled in descriptors.slice_mut(count as usize) {
            let events = os::with(|kernel| kernel.object(polled.fd).map(|object| kernel.readiness(object)))?;
            polled.revents = events as i16 & (polled.events | libc::POLLERR | libc::POLLHUP);
            ready += c_int::from(polled.revents != 0);
        }
        Ok(ready)
    }
}
