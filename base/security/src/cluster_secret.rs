//! Pure. The proof with which a broker shows that it knows the cluster secret, without sending it.

use aws_lc_rs::hmac;
use protocol::{ids::BrokerId, security::ClusterSecret};

/// The size of a challenge, in bytes.
pub const CHALLENGE_BYTES: usize = 16;

/// Returns the proof of `sender` for a challenge of `receiver`. It is of no use towards any other broker.
pub fn prove(secret: &ClusterSecret, sender: BrokerId, receiver: BrokerId, challenge: &[u8]) -> Vec<u8> {
    let message = [b"BrokerAuthenticate", &sender.0.to_be_bytes()[..], &receiver.0.to_be_bytes(), challenge].concat();
    hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &secret.0), &message).as_ref().to_vec()
}

/// Returns whether `proof` is the result of [`prove`]. The time taken does not depend on the proof's contents.
pub fn verify(secret: &ClusterSecret, sender: BrokerId, receiver: BrokerId, challenge: &[u8], proof: &[u8]) -> bool {
    crate::sasl::is_equal(&prove(secret, sender, receiver, challenge), proof)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn proof_is_valid_only_for_its_secret_brokers_and_challenge() {
        let secret = ClusterSecret([7; 32]);
        let one = BrokerId(1);
        let two = BrokerId(2);
        let proof = prove(&secret, one, two, b"a");
        assert!(verify(&secret, one, two, b"a", &proof));
        assert!(!verify(&ClusterSecret([8; 32]), one, two, b"a", &proof));
        assert!(!verify(&secret, two, two, b"a", &proof) && !verify(&secret, one, one, b"a", &proof));
        assert!(!verify(&secret, one, two, b"b", &proof) && !verify(&secret, one, two, b"a", b""));
    }
}
