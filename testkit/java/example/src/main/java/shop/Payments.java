package shop;

import org.springframework.stereotype.Service;

/** Stands for a payment provider. */
@Service
class Payments {
    void charge(String order) {
        System.out.println("charged for " + order);
    }
}
